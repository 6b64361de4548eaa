// SPDX-License-Identifier: Apache-2.0

private import Glibc
internal import NIOCore
private import Synchronization

/// Receives the kernel's messages, starts a task for each request, and enforces the timeout.
final class RequestDispatcher: Sendable {
  private struct State {
    var requests: RequestsInFlight
    var isPaused = false
    /// The time of the next check for timeouts, and the scheduled task.
    var scheduledCheck: (at: NIODeadline, Scheduled<Void>)?
    var isKernelTooOld = false
    var supportsMmapWithDirectIO = false
  }

  let requestChannel: any Channel
  private let replyDevice: FUSEDevice
  private let filesystem: any FUSEFilesystem
  private let executor: LoopExecutor
  private let state: Mutex<State>

  init(_ device: FUSEDevice, _ filesystem: any FUSEFilesystem, _ limits: FUSERequestLimits, _ channel: any Channel) {
    self.replyDevice = device
    self.filesystem = filesystem
    self.requestChannel = channel
    self.executor = LoopExecutor(eventLoop: channel.eventLoop)
    self.state = Mutex(State(requests: RequestsInFlight(limits)))
  }

  /// Whether kernel and filesystem have no protocol version in common.
  var isKernelTooOld: Bool { self.state.withLock { $0.isKernelTooOld } }

  /// Handles a message. Called on the event loop, in the order of the messages.
  func handle(_ message: KernelMessage) {
    switch message {
    case .request(let request, let form): self.begin(request, form)
    case .forget(let nodes): self.filesystem.forget(nodes)
    case .interrupt(let unique): self.checkForCancellingSignal(unique)
    case .refused(let unique, let errno): _ = self.replyDevice.send(KernelReply(unique: unique, errno: errno))
    case .initialise(let unique, let offer): self.negotiateProtocol(unique, offer)
    }
  }

  /// Cancels all requests, and waits for their tasks.
  func cancelRequests() async {
    let (tasks, look) = self.state.withLock { ($0.requests.tasks, $0.scheduledCheck) }
    look?.1.cancel()
    for task in tasks { task.cancel() }
    for task in tasks { await task.value }
  }

  private func negotiateProtocol(_ unique: UInt64, _ offer: KernelOffer) {
    guard let agreement = KernelAgreement(offer, pageByteCount: sysconf(Int32(_SC_PAGESIZE))) else {
      _ = self.replyDevice.send(KernelReply(unique: unique, errno: EPROTO))
      self.state.withLock { $0.isKernelTooOld = true }
      self.requestChannel.close(promise: nil)
      return
    }
    self.state.withLock { $0.supportsMmapWithDirectIO = agreement.features.contains(.mmapWithDirectIO) }
    self.replyDevice.noteFeatures(offer.features)
    _ = self.replyDevice.send(KernelReply(unique: unique, agreement))
  }

  // MARK: Requests

  private func begin(_ request: FUSERequest, _ form: ExpectedReply) {
    if case .lookup = request.operation, let reply = self.filesystem.immediateReply(to: request) {
      return self.sendImmediateReply(reply, to: request.unique, as: form)
    }
    let now = NIODeadline.now()
    let (admission, isWatched) = self.state.withLock {
      ($0.requests.begin(request, now: now), $0.scheduledCheck != nil)
    }
    switch admission {
    case .tooManyLockWaits: _ = self.replyDevice.send(KernelReply(unique: request.unique, errno: ENOLCK))
    case .tooManyTimedOut: self.sendTimeoutReply(request, form)
    case .accepted:
      let task = Task(executorPreference: self.executor) { await self.answer(request, form) }
      self.state.withLock { $0.requests.attach(task, to: request.unique) }
      // An already scheduled check is early enough, because later requests have later deadlines.
      if !isWatched { self.scheduleTimeoutCheck() }
    }
    self.pauseOrResumeReading()
  }

  private func answer(_ request: FUSERequest, _ form: ExpectedReply) async {
    let reply = await self.filesystem.reply(to: request)
    let isWanted = self.state.withLock { $0.requests.markAnswered(request.unique) }
    if !isWanted || !self.send(reply, to: request.unique, as: form) {
      await self.releaseUndelivered(reply, request, form)
    }
    self.state.withLock { $0.requests.end(request.unique) }
    self.pauseOrResumeReading()
  }

  /// - Returns: false if no program waits for the answer any more.
  private func send(_ reply: FUSEReply, to unique: UInt64, as form: ExpectedReply) -> Bool {
    var reply = reply
    switch reply {
    // This notification makes the kernel ignore the answers to earlier requests for attributes.
    case .lastKnownEntry(let entry): _ = self.replyDevice.notify(.attributes(entry.node))
    case .opened(var opened):
      opened.options.resolveDirectIfMappable(isMappable: self.state.withLock { $0.supportsMmapWithDirectIO })
      reply = .opened(opened)
    case .created(let entry, var opened):
      opened.options.resolveDirectIfMappable(isMappable: self.state.withLock { $0.supportsMmapWithDirectIO })
      reply = .created(entry, opened)
    default: break
    }
    return self.replyDevice.send(KernelReply(unique: unique, reply, as: form)) == 0
  }

  /// Answers a request that cannot be started, or has timed out.
  private func sendTimeoutReply(_ request: FUSERequest, _ form: ExpectedReply) {
    self.sendImmediateReply(self.filesystem.timeoutReply(to: request), to: request.unique, as: form)
  }

  /// Sends an entry or an error.
  private func sendImmediateReply(_ reply: FUSEReply, to unique: UInt64, as form: ExpectedReply) {
    if self.send(reply, to: unique, as: form) { return }
    switch reply {
    case .entry(let entry), .lastKnownEntry(let entry):
      self.filesystem.forget([FUSEForgottenNode(node: entry.node, lookupCount: 1)])
    default: break
    }
  }

  /// Stops reading messages while the maximum number of requests is in progress.
  private func pauseOrResumeReading() {
    let isPaused = self.state.withLock { state -> Bool? in
      guard state.isPaused != state.requests.shouldPauseReading else { return nil }
      state.isPaused.toggle()
      return state.isPaused
    }
    if let isPaused { _ = self.requestChannel.setOption(.autoRead, value: !isPaused) }
  }

  /// Takes back nodes and handles of a reply that did not reach the kernel, which will never release them.
  private func releaseUndelivered(_ reply: FUSEReply, _ request: FUSERequest, _ form: ExpectedReply) async {
    var nodes: [FUSENode] = []
    var release: FUSERequest?
    switch (form, reply) {
    case (_, .entry(let entry)), (_, .lastKnownEntry(let entry)): nodes = [entry.node]
    case (_, .directory(let listing)): nodes = listing.nodes
    case (.opened(let isDirectory, let flags), .opened(let opened)):
      release = request
      release?.operation =
        isDirectory ? .releasedir(opened.handle) : .release(opened.handle, flags: flags, flock: nil)
    case (.created(let flags), .created(let entry, let opened)):
      nodes = [entry.node]
      release = request
      release?.node = entry.node
      release?.operation = .release(opened.handle, flags: flags, flock: nil)
    default: return
    }
    if let release {
      // Use a new task, because this one may be cancelled, and the file must still be released.
      _ = await Task(executorPreference: self.executor) { await self.filesystem.reply(to: release) }.value
    }
    self.filesystem.forget(nodes.map { FUSEForgottenNode(node: $0, lookupCount: 1) })
  }

  // MARK: Signals and deadlines

  private func checkForCancellingSignal(_ unique: UInt64) {
    guard let thread = self.state.withLock({ $0.requests.thread(waitingFor: unique) }) else { return }
    let isFatal = FatalSignalDetector(of: thread).hasFatalSignal
    let now = NIODeadline.now()
    self.state.withLock { $0.requests.handleSignal(unique, isFatal: isFatal, now: now) }?.cancel()
    self.scheduleTimeoutCheck()
  }

  /// Maximum time between two checks while there are requests, to notice progress, and pauses of this program.
  private static let timeoutCheckInterval = TimeAmount.seconds(1)
  /// A check may be this late on a busy machine. Later ones show that the program was stopped.
  private static let processPauseThreshold = TimeAmount.seconds(2)

  /// Schedules the next check for timeouts. One timer serves all requests.
  private func scheduleTimeoutCheck() {
    let former = self.state.withLock { state -> Scheduled<Void>? in
      guard let next = state.requests.nextCheckTime else { return nil }
      let deadline = min(next, .now() + Self.timeoutCheckInterval)
      guard deadline < state.scheduledCheck?.at ?? .distantFuture else { return nil }
      defer {
        state.scheduledCheck = (
          deadline, self.requestChannel.eventLoop.scheduleTask(deadline: deadline) { self.checkTimeouts() }
        )
      }
      return state.scheduledCheck?.1
    }
    former?.cancel()
  }

  private func checkTimeouts() {
    let now = NIODeadline.now()
    let limited = self.state.withLock { $0.requests.requestsWithDeadline }
    let progress = Dictionary(
      uniqueKeysWithValues: limited.map { ($0, self.filesystem.transferCounter(ofRequest: $0)) })
    let (late, doubtful) = self.state.withLock { state in
      // This program was stopped meanwhile. Extend the deadlines, or waiting programs would get errors without a cause.
      if let planned = state.scheduledCheck?.at, now - planned > Self.processPauseThreshold {
        state.requests.extendDeadlines(by: now - planned, now: now)
      }
      state.scheduledCheck = nil
      state.requests.recordProgress(progress, now: now)
      return (state.requests.markTimeoutsAnswered(at: now), state.requests.dueSignalChecks(at: now))
    }
    for (_, request, task) in late {
      // A lookup can get an entry. Other requests get an error, whose encoding does not depend on the form.
      self.sendTimeoutReply(request, .entry)
      task?.cancel()
    }
    for unique in doubtful { self.checkForCancellingSignal(unique) }
    self.pauseOrResumeReading()
    self.scheduleTimeoutCheck()
  }
}

/// Runs tasks on the event loop that reads the device.
private final class LoopExecutor: TaskExecutor {
  private let eventLoop: any EventLoop

  init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

  func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    self.eventLoop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
  }
}

extension FUSEOpenReply.Options {
  /// Replaces ``directIfMappable`` by `direct`, or by nothing.
  fileprivate mutating func resolveDirectIfMappable(isMappable: Bool) {
    if self.remove(.directIfMappable) != nil, isMappable { self.insert(.direct) }
  }
}
