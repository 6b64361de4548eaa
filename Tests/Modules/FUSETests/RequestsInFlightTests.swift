// SPDX-License-Identifier: Apache-2.0

import Glibc
import NIOCore
import Testing

@testable import FUSE

@Suite("Pending requests of the kernel")
struct RequestsInFlightTests {
  private let start = NIODeadline.uptimeNanoseconds(1_000)
  private var requests: RequestsInFlight

  init() {
    var limits = FUSERequestLimits(timeout: .seconds(10))
    limits.requestCountMax = 2
    limits.activeByteCountMax = 1000
    limits.waitingLockCountMax = 1
    self.requests = RequestsInFlight(limits)
  }

  private func request(_ unique: UInt64, _ operation: FUSEOperation = .statfs) -> FUSERequest {
    FUSERequest(unique: unique, node: .root, uid: 0, gid: 0, callingThreadID: 5, operation: operation)
  }

  private func lock(_ unique: UInt64) -> FUSERequest {
    let lock = FUSELock(kind: .shared, range: 0...1, owner: FUSELockOwner(rawValue: 1), pid: 1, isFlock: true)
    return self.request(unique, .setlk(FUSEHandle(rawValue: 1), lock, waits: true))
  }

  @Test("Requests are limited by number and bytes, not counting those that wait for a lock")
  mutating func limits() {
    #expect(self.requests.begin(self.lock(1), now: self.start) == .accepted)
    #expect(self.requests.begin(self.lock(2), now: self.start) == .tooManyLockWaits)
    #expect(self.requests.begin(self.request(3), now: self.start) == .accepted)
    #expect(!self.requests.shouldPauseReading)
    #expect(self.requests.begin(self.request(4), now: self.start) == .accepted)
    #expect(self.requests.shouldPauseReading)
    #expect(self.requests.markAnswered(4) == true)
    self.requests.end(4)
    #expect(!self.requests.shouldPauseReading)
    let read = FUSEOperation.read(FUSEHandle(rawValue: 1), offset: 0, byteCount: 1000, flags: 0)
    #expect(self.requests.markAnswered(3) == true)
    self.requests.end(3)
    #expect(self.requests.begin(self.request(5, read), now: self.start) == .accepted)
    #expect(self.requests.shouldPauseReading)
  }

  @Test("Time during which the program was suspended does not count, except for new requests")
  mutating func standstill() {
    #expect(self.requests.begin(self.request(1), now: self.start) == .accepted)
    let end = self.start + .hours(9)
    #expect(self.requests.begin(self.request(2), now: end) == .accepted)
    self.requests.extendDeadlines(by: .hours(9) - .seconds(4), now: end)
    #expect(self.requests.markTimeoutsAnswered(at: end + .seconds(5)).isEmpty)
    #expect(self.requests.markTimeoutsAnswered(at: end + .seconds(6)).map(\.unique) == [1])
    #expect(self.requests.markTimeoutsAnswered(at: end + .seconds(9)).isEmpty)
    #expect(self.requests.markTimeoutsAnswered(at: end + .seconds(10)).map(\.unique) == [2])
  }

  @Test("Progress restarts the timeout of each request that waits for it")
  mutating func progress() {
    for unique: UInt64 in 1...2 { #expect(self.requests.begin(self.request(unique), now: self.start) == .accepted) }
    #expect(self.requests.requestsWithDeadline.sorted() == [1, 2])
    self.requests.recordProgress([1: 7, 2: 0, 3: 9], now: self.start + .seconds(9))
    #expect(self.requests.markTimeoutsAnswered(at: self.start + .seconds(10)).map(\.unique) == [2])
    self.requests.recordProgress([1: 7], now: self.start + .seconds(18))
    #expect(self.requests.markTimeoutsAnswered(at: self.start + .seconds(18)).isEmpty)
    #expect(self.requests.markTimeoutsAnswered(at: self.start + .seconds(19)).map(\.unique) == [1])
    #expect(self.requests.requestsWithDeadline.isEmpty)
  }

  @Test("Late requests are abandoned, and too many abandoned ones refuse new requests")
  mutating func deadlines() {
    #expect(self.requests.nextCheckTime == nil)
    #expect(self.requests.begin(self.lock(1), now: self.start) == .accepted)
    #expect(self.requests.nextCheckTime == nil)
    #expect(self.requests.begin(self.request(2), now: self.start) == .accepted)
    #expect(self.requests.begin(self.request(3), now: self.start + .seconds(1)) == .accepted)
    #expect(self.requests.nextCheckTime == self.start + .seconds(10))
    #expect(self.requests.markTimeoutsAnswered(at: self.start + .seconds(9)).isEmpty)
    #expect(self.requests.markTimeoutsAnswered(at: self.start + .seconds(10)).map(\.unique) == [2])
    #expect(self.requests.nextCheckTime == self.start + .seconds(11))
    #expect(self.requests.markTimeoutsAnswered(at: self.start + .seconds(20)).map(\.unique) == [3])
    #expect(self.requests.markTimeoutsAnswered(at: self.start + .seconds(20)).isEmpty)
    #expect(!self.requests.shouldPauseReading)
    #expect(self.requests.begin(self.request(4), now: self.start) == .tooManyTimedOut)
    // The answer is no longer wanted.
    #expect(self.requests.markAnswered(2) == false)
    self.requests.end(2)
    #expect(self.requests.begin(self.request(4), now: self.start) == .accepted)
    #expect(self.requests.markAnswered(4) == true)
  }

  @Test("Requests that close a file are always accepted")
  mutating func releases() {
    for unique: UInt64 in 1...2 { #expect(self.requests.begin(self.request(unique), now: self.start) == .accepted) }
    #expect(self.requests.markTimeoutsAnswered(at: self.start + .seconds(10)).count == 2)
    let handle = FUSEHandle(rawValue: 1)
    #expect(self.requests.begin(self.request(3), now: self.start) == .tooManyTimedOut)
    #expect(self.requests.begin(self.request(4, .releasedir(handle)), now: self.start) == .accepted)
    let release = FUSEOperation.release(handle, flags: 0, flock: nil)
    #expect(self.requests.begin(self.request(5, release), now: self.start) == .accepted)
  }

  @Test("A signal cancels a request if it ends the program or the wait for a lock")
  mutating func signals() {
    let task = Task {}
    for request in [self.lock(1), self.request(2)] {
      #expect(self.requests.begin(request, now: self.start) == .accepted)
      self.requests.attach(task, to: request.unique)
    }
    #expect(self.requests.handleSignal(1, isFatal: false, now: self.start) == task)
    #expect(self.requests.handleSignal(2, isFatal: false, now: self.start) == nil)
    #expect(self.requests.handleSignal(3, isFatal: true, now: self.start) == nil)
    let next = self.start + .milliseconds(100)
    #expect(self.requests.nextCheckTime == next)
    #expect(self.requests.dueSignalChecks(at: self.start).isEmpty)
    #expect(self.requests.dueSignalChecks(at: next) == [2])
    #expect(self.requests.handleSignal(2, isFatal: true, now: next) == task)
    #expect(self.requests.dueSignalChecks(at: next + .seconds(1)).isEmpty)
  }

  @Test("A program is ending if a fatal signal is pending")
  func ending() {
    func isFatal(pending: Int32, shared: Int32 = 0, blocked: Int32 = 0, ignored: Int32 = 0, caught: Int32 = 0) -> Bool {
      func set(_ signal: Int32) -> String { String(signal == 0 ? 0 : 1 << UInt64(signal - 1), radix: 16) }
      return FatalSignalDetector(
        status: """
          Name:\tSigPnd
          State:\tS (sleeping)
          SigPnd:\t\(set(pending))
          ShdPnd:\t\(set(shared))
          SigBlk:\t\(set(blocked))
          SigIgn:\t\(set(ignored))
          SigCgt:\t\(set(caught))
          """
      ).hasFatalSignal
    }
    #expect(isFatal(pending: SIGKILL))
    #expect(isFatal(pending: 0, shared: SIGQUIT))
    #expect(!isFatal(pending: 0))
    #expect(!isFatal(pending: SIGURG, shared: SIGCHLD))
    #expect(!isFatal(pending: SIGTERM, blocked: SIGTERM))
    #expect(!isFatal(pending: SIGTERM, ignored: SIGTERM))
    #expect(!isFatal(pending: SIGTERM, caught: SIGTERM))
    #expect(!FatalSignalDetector(status: "SigPnd").hasFatalSignal)
    #expect(!FatalSignalDetector(of: 0).hasFatalSignal)
  }
}
