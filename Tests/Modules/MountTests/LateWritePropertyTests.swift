// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Synchronization
import TestSupport
import Testing
import Trust

@testable import Mount

@Suite("Programs in a mount that delays writes, while any write can be refused")
struct LateWritePropertyTests {
  /// The steps of one program, which ends at its first error. Its source file has its name as content.
  private struct Job {
    let source: String
    var steps: [() async throws -> Void] = []
    /// The contents by name that must be stored after the last step, and as soon as the source is gone.
    var results: [String: String] = [:]
    var isRefused = false
    var hasFailed = false
  }

  private func job(_ number: Int, _ mount: MountUser, _ random: inout SeededRandom) async throws -> Job {
    let (user, source, name) = (mount.other(number), "source\(number)", "result\(number)")
    try await mount.write(source, to: source)
    var job = Job(source: source)
    for name in [name, "\(name)b", "\(name)c"].prefix(.random(in: 1...3, using: &random)) {
      if Int.random(in: 0..<4, using: &random) == 0 { try await mount.write("former", to: name) }
      if Int.random(in: 0..<5, using: &random) == 0 {
        mount.refuse(name)
        job.isRefused = true
      }
      job.results[name] = name
      job.steps.append { try await user.write(name, to: name) }
    }
    // Job 1 is `tar x && sync .`. The sync is another program.
    guard number > 1 else {
      job.steps.append { try await mount.other(100).sync() }
      return job
    }
    if Bool.random(using: &random) { job.steps.append { try? await user.sync() } }
    switch Int.random(in: 0..<4, using: &random) {
    case 0: job.steps.append { try await user.remove(source) }
    case 1: job.steps.append { try await user.empty(source) }
    case 2: job.steps.append { try await user.write("next", to: source) }
    default:
      job.steps.append { try await user.rename(name, to: source) }
      (job.results[name], job.results[source]) = (nil, name)
    }
    return job
  }

  @Test(
    "Each content exists if it was acknowledged, or its source is gone", arguments: MountUser.Mode.allCases,
    Seeds.first(usually(10, soak: 30), quick: 5))
  func patterns(mode: MountUser.Mode, seed: UInt64) async throws {
    var random = SeededRandom(seed: seed)
    try await MountUser.run(mode) { mount in
      var jobs: [Job] = []
      for number in 1...5 { jobs.append(try await self.job(number, mount, &random)) }
      try await mount.sync()
      while let index = jobs.indices.filter({ !jobs[$0].steps.isEmpty }).randomElement(using: &random) {
        let step = jobs[index].steps.removeFirst()
        do { try await step() } catch { (jobs[index].steps, jobs[index].hasFailed) = ([], true) }
        for job in jobs where job.steps.isEmpty && !job.hasFailed || mount.stored(job.source) != job.source {
          for (name, text) in job.results { #expect(mount.stored(name) == text, Seeds.again(seed)) }
        }
      }
      // Only a sync fails because of other programs.
      for job in jobs.dropFirst() { #expect(job.hasFailed == job.isRefused, Seeds.again(seed)) }
      try? await mount.sync()
    }
  }

  @Test(
    "At a quota, programs that ignore the result of close lose nothing, while another machine uses the margin",
    arguments: [nil, .async, .deferring] as [MountUser.Mode?], Seeds.first(usually(10, soak: 30), quick: 5))
  func quota(mode: MountUser.Mode?, seed: UInt64) async throws {
    var random = SeededRandom(seed: seed)
    try await MountUser.run(mode) { mount in
      // The mount's margin is 32 of these sectors, half of them for other writers.
      let quota = Int.random(in: 0...(Bool.random(using: &random) ? 20 : 60), using: &random)
      mount.domain.quota.withLock { $0 = quota }
      var (othersLeft, moved): (Int, [String]) = (16, [])
      for number in 1...60 {
        let name = "file\(number)"
        if othersLeft > 0, Int.random(in: 0..<3, using: &random) == 0 {
          othersLeft -= 1
          let path = try TreePath(parsing: "/\(name)")
          let file = try await mount.domain.open(path, writes: true, creation: .init(mode: 0o644, isExclusive: true))
          _ = try? await file.write([1], at: 0)
          await file.close()
          continue
        }
        // A program moves a file in from another disk. It removes its source unless `write` fails.
        let program = mount.other(number)
        if (try? await program.write(name, to: name, checksClose: false)) != nil { moved.append(name) }
        if number % 12 == 0 || Int.random(in: 0..<8, using: &random) == 0 { try? await program.sync() }
        if Int.random(in: 0..<8, using: &random) == 0, let old = moved.popLast() {
          try await mount.other(100).remove(old)
        }
      }
      try await mount.other(101).sync()
      for name in moved { #expect(mount.stored(name) == name, Seeds.again(seed)) }
      if quota > 20 { #expect(!moved.isEmpty, Seeds.again(seed)) }
    }
  }
}
