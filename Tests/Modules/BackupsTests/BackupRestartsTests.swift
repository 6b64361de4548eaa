// SPDX-License-Identifier: Apache-2.0

import Testing
import Transport

@testable import Backups
@testable import BlocktreeClient

@Suite("Restarts of backups")
struct BackupRestartsTests {
  @Test("Only an interrupted backup starts again and waits for a busy process, both within limits")
  func limits() {
    let lost: BlocktreeError = BlocktreeError(code: .unavailable, message: "Lost.", retry: .later)
    let busy: BlocktreeError = BlocktreeError(code: .resourceExhausted, reason: .busy, message: "Busy.", retry: .later)
    let start: AwakeInstant = .now
    var restarts: BackupRestarts = BackupRestarts()
    func check(_ error: BlocktreeError, hasBegun: Bool, after time: Duration = .zero, _ expected: Bool) {
      let isAllowed: Bool = restarts.allowsRestart(after: error, hasBegun: hasBegun, now: start + time)
      #expect(isAllowed == expected, "\(error), \(hasBegun), \(time)")
    }
    check(busy, hasBegun: false, false)
    check(BlocktreeError.malformedAnswer("data"), hasBegun: true, false)
    for _ in 0..<BackupRestarts.interruptionsMax { check(lost, hasBegun: true, true) }
    check(lost, hasBegun: false, false)
    check(busy, hasBegun: false, after: .seconds(30), true)
    check(busy, hasBegun: false, after: .seconds(60), false)
    restarts.noteStored(byteCount: 1 << 20)
    check(lost, hasBegun: true, false)
    restarts.noteStored(byteCount: 1 << 30)
    check(lost, hasBegun: true, true)
  }
}
