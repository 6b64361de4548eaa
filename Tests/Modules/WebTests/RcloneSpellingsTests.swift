// SPDX-License-Identifier: Apache-2.0

import Testing
import Web

@Suite("Unicode forms that rclone lists")
struct RcloneSpellingsTests {
  @Test("A removal is suspect below a folder with two listed forms, until the move ends", arguments: [false, true])
  func removals(usesBothForms: Bool) {
    let start: ContinuousClock.Instant = .now
    var spellings: RcloneSpellings = RcloneSpellings()
    for name in [usesBothForms ? "e\u{301}" : "\u{e9}", "\u{e9}", "\u{e9}"] {
      spellings.noteListing(of: WebPath(names: [name], meansDirectory: true), now: start)
    }
    let file: WebPath = WebPath(names: ["e\u{301}", "sub", "file"])
    let times: [Duration] = [.seconds(1), .seconds(290), .seconds(310), .seconds(400)]
    let suspect: [Bool] = times.map { !spellings.noteRemoval(of: file, now: start + $0).isEmpty }
    #expect(suspect == [usesBothForms, usesBothForms, usesBothForms, false])
  }
}
