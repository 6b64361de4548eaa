// SPDX-License-Identifier: Apache-2.0

import Trees
import ArgumentParser
import BlocktreeClient
import Testing

@testable import btrpc

@Suite("Lines of /etc/fstab")
struct FstabMountTests {
  @Test("A line becomes the arguments of btrpc mount")
  func arguments() async throws {
    for (words, arguments) in [
      (["/projects", "/srv/p"], ["--", "/projects", "/srv/p"]),
      (["/", "/mnt", "-o", "rw"], ["--", "/", "/mnt"]),
      (
        [
          "/projects", "/srv/p", "-sfnv", "-o",
          "profile=/etc/b,ro,allow_other,cache=1,cache_size=64,timeout=30,log=/var/log/b,owners=/etc/o",
        ],
        [
          "--profile=/etc/b", "--allow-other", "--cache=1", "--cache-size=64", "--timeout=30", "--log=/var/log/b",
          "--owners=/etc/o", "--read-only", "--", "/projects", "/srv/p",
        ]
      ),
      (
        ["-n", "-oro,_netdev,noauto,user=ann,nofail,x-systemd.idle-timeout=1min,X-mount.mkdir", "/a", "/b", "-orw"],
        ["--", "/a", "/b"]
      ),
      (["/a", "/b", "-o", "rw,sealed"], ["--sealed", "--", "/a", "/b"]),
      (["/a", "/b", "-o", "no_leases"], ["--no-leases", "--", "/a", "/b"]),
      (["/a b", "/c", "-o", #"profile="/d,e/=f",,ro"#], ["--profile=/d,e/=f", "--read-only", "--", "/a b", "/c"]),
      (["/a", "/b", "-o", "suid,dev"], ["--", "/a", "/b"]),
      (["/a", "/b", "-o", "defer"], ["--defer", "--", "/a", "/b"]),
      (["/a", "/b", "-o", "async_close"], ["--async", "--", "/a", "/b"]),
      (["/a", "/b", "-o", "noexec,nosymfollow"], ["--noexec", "--nosymfollow", "--", "/a", "/b"]),
      (["/a", "/b", "-o", "noexec,nosymfollow,exec,symfollow"], ["--", "/a", "/b"]),
      (["/a", "/b", "-o", "ro", "-N", "/proc/1/ns/mnt"], ["--read-only", "--", "/a", "/b"]),
      (["/a", "/b", "-o", "local_users,dev,nodev"], ["--local-users", "--", "/a", "/b"]),
      (["/a", "/b", "-o", "nosuid,dev,suid,local_users"], ["--local-users", "--suid", "--dev", "--", "/a", "/b"]),
    ] as [([String], [String])] {
      let mount = try FstabMount(words)
      #expect(mount.arguments == arguments && mount.remarks.isEmpty, "\(words)")
      await #expect(throws: Never.self, "\(words)") { try await MountCommand.asyncParse(mount.arguments) }
    }
    let mount = try FstabMount(["/a", "/b", "-o", "timeout=7,profile=/p"])
    let options = try await MountCommand.asyncParse(mount.arguments).options
    #expect(options.clientConfiguration.timeout == .seconds(7) && options.profile == "/p")
  }

  @Test("An unknown option is refused, unless the caller asks to ignore it")
  func unknown() throws {
    for option in ["readonly", "uid=1000", "ro=1", "profil=/a", "loop"] {
      let error = #expect(throws: CommandFailure.self) { try FstabMount(["/a", "/b", "-o", "rw,\(option)"]) }
      #expect(error.map { ErrorText.line(for: $0) }?.contains(option) ?? false)
      #expect(try FstabMount(["/a", "/b", "-s", "-o", "rw,\(option)"]).arguments == ["--", "/a", "/b"])
    }
    // Ignoring these options would give another mount than requested.
    for option in ["remount,ro", "profile", "profile=p", "log=", "owners=o", "cache"] {
      #expect(throws: CommandFailure.self, "\(option)") { try FstabMount(["/a", "/b", "-s", "-o", option]) }
    }
  }

  @Test("Missing and additional arguments are refused")
  func usage() async {
    for words in [
      [], ["/a"], ["/a", "/b", "/c"], ["/a", "/b", "-o"], ["/a", "/b", "-N"], ["/a", "/b", "-x"],
      ["/a", "/b", "--help"],
    ] {
      #expect(throws: CommandFailure.self, "\(words)") { try FstabMount(words) }
    }
    for words in [["a", "/b"], ["/a", "/b", "-o", "cache=x"], ["/a", "/b", "-o", "timeout=0"]]
      + ["0", "15", "-1", "1.5", "64K", "99999999999999999999"].map({ ["/a", "/b", "-o", "cache_size=\($0)"] })
    {
      await #expect(throws: (any Error).self, "\(words)") {
        try await MountCommand.asyncParse(FstabMount(words).arguments)
      }
    }
  }

  @Test("Ignored options are named, and a dry run is recognized")
  func remarks() throws {
    let mount = try FstabMount(["/a", "/b", "-f", "-o", "user,noexec,nosuid,nodev,sync"])
    #expect(mount.remarks.count == 1 && mount.remarks.first?.contains("sync") ?? false && mount.isDryRun)
    #expect(try FstabMount(["/a", "/b", "-N", "/proc/7/fd/4", "-n"]).mountNamespace == "/proc/7/fd/4")
    #expect(try !FstabMount(["/a", "/b", "-nv"]).isDryRun)
  }
}
