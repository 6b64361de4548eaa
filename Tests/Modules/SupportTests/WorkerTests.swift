// SPDX-License-Identifier: Apache-2.0

import Support
import Testing

@Suite("A worker", .timeLimit(.minutes(5)))
struct WorkerTests {
  private struct Fault: Error { let round: Int }

  @Test("It continues after failures, which are logged with its name, and ends silently when it is cancelled")
  func failures() async {
    let lines = Mutex<[String]>([])
    let jobs = JobMonitor(describe: { ($0 as? Fault).map { "\($0.round)" } }) { event, job, error in
      lines.withLock { $0.append("\(job) \(event) \(error)") }
    }
    let task = Task {
      var rounds: [Int] = []
      await Worker("job", every: .zero).run(reportingTo: jobs) { round in
        rounds.append(round.number)
        if round.number == 2 { throw CancellationError() }
        if round.number == 4 { withUnsafeCurrentTask { $0?.cancel() } }
        if round.number != 1 { throw Fault(round: round.number) }
      }
      return rounds
    }
    #expect(await task.value == [0, 1, 2, 3, 4])
    #expect(lines.withLock { $0 } == ["job failed 0", "job failed 3"])
  }

  @Test("A round can shorten the next wait, which does not affect later rounds, or end the worker")
  func waits() async {
    let year = Duration.seconds(365 * 86_400)
    var rounds = 0
    await Worker("job", every: year, startsAtOnce: true).run { round in
      #expect(round.interval == year && round.wakesEarly == nil)
      rounds += 1
      switch round.number {
      case 0: round.interval = .zero
      case 1: round.wakesEarly = { true }
      case 2: round.interval = .milliseconds(1)
      default: round.isLast = true
      }
    }
    #expect(rounds == 4)
  }

  @Test("The first round waits for the interval or the condition")
  func firstRound() async {
    let checks = Mutex(0)
    let worker = Worker("job", every: .seconds(365 * 86_400)) {
      checks.withLock { count in
        count += 1
        return count >= 2
      }
    }
    await worker.run { $0.isLast = true }
    #expect(checks.withLock { $0 } >= 2)
  }
}
