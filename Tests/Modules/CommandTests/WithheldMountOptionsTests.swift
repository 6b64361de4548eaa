// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing
import btrpc

@Suite("Options that mount(8) does not pass on")
struct WithheldMountOptionsTests {
  @Test("The command line has options, and decides which fstab counts")
  func commandLine() {
    let cases: [(String, fstab: String?, options: [String])] = [
      ("/m", "/etc/fstab", []), ("-avt blocktree", "/etc/fstab", []), ("--fstab f /m", "f", []),
      ("-Tf --target=/m -vodev", "f", ["dev"]), ("/x /m -t blocktree -o ro,suid,dev", nil, ["suid", "dev"]),
      ("--source /x -- /m", nil, []), ("--options-mode=ignore /m", nil, []), ("-a -O suid", "/etc/fstab", []),
    ]
    for (line, fstab, options) in cases {
      let call = WithheldMountOptions(line.split(separator: " ").map(String.init), defaultFstab: "/etc/fstab")
      #expect(call.fstabPath == fstab && call.options(fstab: "") { _ in true } == options, "\(line)")
    }
  }

  @Test("An option counts if all lines of the folder have it, and mount(8) does not pass its opposite")
  func lines() throws {
    let fstab = """
      #/x /c blocktree suid
      /x /a\\040b\tblocktree suid,dev 0 0
      /x /c ext4 suid
      /x /d blocktree suid,dev
      /y /d blocktree defaults,dev
      """
    let call = WithheldMountOptions([], defaultFstab: "")
    for (folder, options) in ["/a b": ["suid", "dev"], "/c": [], "/d": ["dev"]] {
      #expect(call.options(fstab: fstab) { $0 == folder } == options)
    }
    let mount = try FstabMount(["/x", "/m", "-o", "nosuid,local_users"]) { _ in ["suid", "dev"] }
    #expect(mount.arguments == ["--local-users", "--dev", "--", "/x", "/m"])
  }

  @Test("Random text without the option never enables it", arguments: Seeds.first(1))
  func randomText(seed: UInt64) {
    var random = SeededRandom(seed: seed)
    let parts = ["-", "--", "-o", "T", "=", ",", "\"", "\\", "\n", " ", "/x /m blocktree ", "x-suid", "\u{301}"]
    func text() -> String { (0..<random.number(0...6)).map { _ in parts[random.number(0...parts.count - 1)] }.joined() }
    for _ in 0..<1_000 {
      #expect(WithheldMountOptions([text(), text()], defaultFstab: "").options(fstab: text()) { _ in true }.isEmpty)
    }
  }
}
