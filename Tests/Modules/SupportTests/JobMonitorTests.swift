// SPDX-License-Identifier: Apache-2.0

import Support
import Testing

@Suite("The state of background jobs")
struct JobMonitorTests {
  private struct Fault: Error {
    /// Nil for a temporary error.
    let text: String?
  }

  private final class Lines: Sendable { let all = Mutex<[String]>([]) }

  private let lines = Lines()
  private let jobs: JobMonitor
  private let start: ContinuousClock.Instant = .now

  init() {
    self.jobs = JobMonitor(describe: { ($0 as? Fault)?.text }) { [lines] event, _, error in
      lines.all.withLock { $0.append(event == .waits ? "waits" : "\(event) \(error)") }
    }
  }

  /// Returns the lines since the last call.
  private func takeLines() -> [String] { self.lines.all.withLock { exchange(&$0, with: []) } }

  /// Returns the errors that are reported after one more failure.
  private func fail(_ text: String?, at second: Int, applies: Bool = true) async -> [String] {
    await self.jobs.attempt("job", at: self.start + .seconds(second)) {
      throw Fault(text: text)
    } applies: {
      applies
    }
    return self.jobs.failures.map(\.lastError)
  }

  @Test("A job is reported with its last error, from ten seconds after its first failure until its own success")
  func lasting() async {
    #expect(await self.fail("a", at: 0) == [])
    #expect(await self.fail("b", at: 9) == [])
    #expect(await self.fail("c", at: 10) == ["c"])
    await self.jobs.attempt("other") {}
    #expect(self.jobs.failures.map(\.since) == [self.start])
    await self.jobs.attempt("job") {}
    #expect(await self.fail("d", at: 20) == [])
  }

  @Test("Temporary errors neither begin nor end a report")
  func temporary() async {
    #expect(await self.fail(nil, at: 0) == [])
    #expect(await self.fail("a", at: 100) == [])
    #expect(await self.fail(nil, at: 200) == [])
    #expect(await self.fail("b", at: 300) == ["b"])
    #expect(await self.fail(nil, at: 400) == ["b"])
  }

  @Test("A job is not reported if it no longer applies, or after a restart")
  func obsolete() async {
    #expect(await self.fail("a", at: 0) == [])
    #expect(await self.fail("a", at: 10, applies: false) == [])
    #expect(await self.fail("a", at: 20) == ["a"])
    self.jobs.clearAll()
    #expect(self.jobs.failures.isEmpty)
  }

  @Test("The log gets each new error, one line when the job keeps failing, and one when it works again")
  func log() async {
    for second in 0..<100 { _ = await self.fail(nil, at: second) }
    await self.jobs.attempt("job") {}
    #expect(self.takeLines() == ["waits"])
    for second in 100..<20_000 { _ = await self.fail(second < 200 ? "a" : "b", at: second) }
    for _ in 0..<2 { await self.jobs.attempt("job") {} }
    #expect(self.takeLines() == ["failed a", "keepsFailing a", "failed b", "recovered a"])
  }

  @Test("Errors that change, or come and go, cause five lines an hour", arguments: [false, true])
  func flood(succeedsInBetween: Bool) async {
    for second in 0..<7_200 {
      _ = await self.fail(succeedsInBetween ? "a" : "\(second)", at: second)
      if succeedsInBetween { await self.jobs.attempt("job") {} }
    }
    let lines = self.takeLines()
    #expect(lines.count { $0.hasPrefix("failed") } == 10)
    #expect(lines.count == (succeedsInBetween ? 10 : 11))
  }

  @Test("A long error is shortened")
  func longError() async {
    _ = await self.fail("a", at: 0)
    let errors: [String] = await self.fail(String(repeating: "\u{1F600}", count: 501), at: 10)
    #expect(errors.map(\.utf8.count) == [2_000])
  }
}
