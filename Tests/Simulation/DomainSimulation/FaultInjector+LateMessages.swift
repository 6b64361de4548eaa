// SPDX-License-Identifier: Apache-2.0

extension FaultInjector {
  /// Long enough for a heartbeat of an idle cluster.
  private static var lateMessagePeriod: Duration { .milliseconds(400) }

  /// Restarts a member whose last messages arrive seconds after those of its new process. Returns when they have
  /// arrived. No other fault may happen at the same time.
  func restartWithLateMessages() async throws {
    let member = self.random.number(0...(SimulatedCluster.memberCount - 1))
    let (links, delay) = (NetworkLink.all(leaving: member), self.random.duration(3500...6000))
    let event = self.transcript.begin(
      "delay the last messages of \(SimulatedCluster.name(member)) by \(delay)", by: "fault", on: nil)
    defer { self.transcript.end(event) }
    // Messages that keep arriving for seconds would rightly count as those of a second process.
    for link in links { link.setDelay(delay, varies: false) }
    await WorldTime.pass(Self.lateMessagePeriod)
    for link in links { link.setDelay(NetworkLink.normalDelay) }
    let arrival = WorldTime.now + delay
    try await self.supervisor.restart([member], after: self.random.duration(20...300), .kill)
    // The supervisor needs a moment to notice a process that these messages have ended.
    await WorldTime.pass(max(arrival - .now, .zero) + .seconds(1))
    await self.supervisor.waitUntilAllRun()
  }
}
