// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Foundation
internal import Glibc
internal import Support
internal import Trees
internal import Trust

/// The systemd timer of this user that runs `btrpc backup run` for one profile.
///
/// The units are written to the user's configuration, because they name the profile and this program, which need not
/// come from a package.
struct BackupTimer: Sendable {
  /// The absolute paths of `btrpc` and of the profile.
  let program: String
  let profile: String
  /// The name of both units, without a suffix.
  let name: String

  /// Begins each written unit. A unit without it belongs to the user, and is not replaced.
  private static let marker: String = "# Written by 'btrpc backup schedule'."
  private static let unitByteCountMax: Int = 1 << 16
  private static let managerStartTimeout: Duration = .seconds(20)

  /// - Parameter home: the user's home. The default profile there gets the name of the package's units, so that a user
  ///   who has enabled those has only one timer.
  init(program: String, profile: String, home: String) {
    (self.program, self.profile) = (program, profile)
    let digest: String = String(Digest32(sha256: LocalNameEncoding.bytes(profile)).description.prefix(12))
    self.name = profile == Self.resolved("\(home)/.config/blocktree") ? "btrpc-backup" : "btrpc-backup-\(digest)"
  }

  /// The timer for a profile of this user.
  init(profile: String) {
    let home: String = getpwuid(geteuid())?.pointee.pw_dir.map { String(cString: $0) } ?? ""
    self.init(program: Self.resolved("/proc/self/exe"), profile: Self.resolved(profile), home: home)
  }

  private static func resolved(_ path: String) -> String {
    guard let resolved = realpath(path, nil) else { return BackupTarget.absolute(path) }
    defer { free(resolved) }
    return String(cString: resolved)
  }

  // MARK: Texts

  /// The line for `crontab` that does the work of the timer. Cron takes an unescaped percent sign for a line break.
  var cronLine: String {
    let words: [String] = [self.program, "--profile", self.profile, "backup", "run"].map(ShellWord.quoted)
    let percent: UInt8 = UInt8(ascii: "%")
    let bytes: [UInt8] = words.joined(separator: " ").utf8.flatMap { $0 == percent ? Array("\\%".utf8) : [$0] }
    return "*/15 * * * * \(String(decoding: bytes, as: UTF8.self))"
  }

  var serviceUnit: String {
    """
    \(Self.marker) To change it, use 'systemctl --user edit'.
    [Unit]
    Description=Scheduled backups of a Blocktree domain
    Documentation=man:btrpc-backup-run(1)

    [Service]
    Type=oneshot
    ExecStart=\(Self.unitWord(":" + self.program)) --profile \(Self.unitWord(self.profile)) backup run
    Nice=10
    IOSchedulingClass=idle

    """
  }

  private static let timerUnit: String = """
    \(BackupTimer.marker) To change it, use 'systemctl --user edit'.
    [Unit]
    Description=Looks every quarter of an hour whether a backup is due
    Documentation=man:btrpc-backup-schedule(1)

    [Timer]
    OnActiveSec=1min
    OnUnitInactiveSec=15min
    RandomizedDelaySec=1min

    [Install]
    WantedBy=timers.target

    """

  /// Quotes a word for `ExecStart`. The colon before the program already keeps systemd from expanding variables.
  private static func unitWord(_ text: String) -> String {
    var word: String = ""
    for byte in text.utf8 {
      if byte == UInt8(ascii: "%") {
        word += "%%"
      } else if byte < 0x20 || byte > 0x7E || byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "\\") {
        word += "\\x" + Hex.text(of: byte)
      } else {
        word.unicodeScalars.append(Unicode.Scalar(byte))
      }
    }
    return "\"\(word)\""
  }

  // MARK: Starting

  /// Starts the timer, now and at each boot, whether or not the user is logged in. Can be repeated.
  func enable() async throws {
    let user: String = getpwuid(geteuid())?.pointee.pw_name.map { String(cString: $0) } ?? "\(geteuid())"
    // Without a login session, as under cron or su, systemctl does not find the user's systemd by itself.
    let runtime: String = Self.variable("XDG_RUNTIME_DIR") ?? "/run/user/\(geteuid())"
    try await Self.enableLingering(of: user, runtime)
    // Lingering has only begun to start the user's systemd.
    let deadline: ContinuousClock.Instant = .now + Self.managerStartTimeout
    while Self.isSystemdRunning, access("\(runtime)/systemd/private", F_OK) != 0, ContinuousClock.now < deadline {
      if access("/var/lib/systemd/linger/\(user)", F_OK) != 0 { break }
      try await Task.sleep(for: .milliseconds(100))
    }
    try await LocalFile.onThread { try self.writeUnits() }
    _ = try await Self.run(["systemctl", "--user", "daemon-reload"], runtime)
    _ = try await Self.run(["systemctl", "--user", "enable", "--now", "\(self.name).timer"], runtime)
  }

  private static var isSystemdRunning: Bool { access("/run/systemd/system", F_OK) == 0 }

  private static func variable(_ name: String) -> String? {
    ProcessInfo.processInfo.environment[name].flatMap { $0.hasPrefix("/") ? $0 : nil }
  }

  private static func enableLingering(of user: String, _ runtime: String) async throws {
    do {
      _ = try await self.run(["loginctl", "enable-linger", user], runtime)
    } catch let error as CommandFailure {
      // An administrator may have enabled it for a user who may not do so.
      let state: String? = try? await self.run(["loginctl", "show-user", user, "--property=Linger"], runtime)
      if state == "Linger=yes" { return }
      guard self.isSystemdRunning else { throw error }
      throw CommandFailure("\(error.message); try 'sudo loginctl enable-linger \(ShellWord.quoted(user))'")
    }
  }

  private func writeUnits() throws {
    guard let base = Self.variable("XDG_CONFIG_HOME") ?? Self.variable("HOME").map({ "\($0)/.config" }) else {
      throw CommandFailure("$HOME is not set")
    }
    let folder: String = "\(base)/systemd/user"
    for (suffix, text) in [("service", self.serviceUnit), ("timer", Self.timerUnit)] {
      let path: String = "\(folder)/\(self.name).\(suffix)"
      if (try? LocalFile.describe(path)) != nil {
        let former: [UInt8]? = try? LocalFile.readWholeIfSmall(path, limit: Self.unitByteCountMax)
        guard former?.starts(with: Self.marker.utf8) == true else { continue }
      }
      do {
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        try Data(text.utf8).write(to: URL(filePath: path), options: .atomic)
      } catch {
        throw CommandFailure("\(path) cannot be written")
      }
    }
  }

  /// Runs one of systemd's tools, which time out by themselves, and returns the first line that it prints.
  private static func run(_ command: [String], _ runtime: String) async throws -> String {
    try await LocalFile.onThread { () throws -> String in
      let (process, output): (Process, Pipe) = (Process(), Pipe())
      process.executableURL = URL(filePath: "/usr/bin/env")
      process.arguments = ["XDG_RUNTIME_DIR=\(runtime)"] + command
      process.standardInput = FileHandle.nullDevice
      process.standardOutput = output
      process.standardError = output
      let title: String = command.joined(separator: " ")
      do { try process.run() } catch { throw CommandFailure("'\(title)' cannot be started") }
      let start: Data = (try? output.fileHandleForReading.read(upToCount: 1_000)) ?? Data()
      // Discard the rest, so that the pipe does not fill up.
      while let more = try? output.fileHandleForReading.read(upToCount: 65_536), !more.isEmpty {}
      process.waitUntilExit()
      let line: String = String(decoding: start.prefix { $0 != UInt8(ascii: "\n") }, as: UTF8.self)
      guard process.terminationStatus == 0 else {
        throw CommandFailure("'\(title)' failed" + (line.isEmpty ? "" : ": \(line)"))
      }
      return line
    }
  }
}
