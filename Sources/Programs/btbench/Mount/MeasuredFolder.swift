// SPDX-License-Identifier: Apache-2.0

/// A folder on the disk or a mounted one, and the processor time that its measurements have cost.
struct MeasuredFolder: Sendable {
  let kind: FolderKind
  let path: String
  /// The processes of the cluster; empty if Blocktree does not serve the folder.
  private let memberPids: [Int32]
  private let makeMount: @Sendable () async throws -> BenchMount?
  private var mount: BenchMount?
  private var usage = (seconds: 0.0, processorSeconds: 0.0)

  /// - Parameter makeMount: mounts the folder; returns nil for a folder on the disk.
  init(
    _ kind: FolderKind, at path: String, memberPids: [Int32] = [],
    makeMount: @escaping @Sendable () async throws -> BenchMount?
  ) {
    self.kind = kind
    self.path = path
    self.memberPids = memberPids
    self.makeMount = makeMount
  }

  /// Whether the folder is on the disk or mounted. False after a failed attempt to mount it.
  var isUsable: Bool { self.kind == .disk || self.mount != nil }

  /// Mounts the folder anew, so that neither the kernel nor the mount has cached any of it.
  mutating func mountAfresh() async throws {
    try await self.unmount()
    self.mount = try await self.makeMount()
  }

  mutating func unmount() async throws {
    do {
      try await self.mount?.unmount()
      self.mount = nil
    } catch {
      self.forceUnmount()
      throw error
    }
  }

  mutating func forceUnmount() { self.mount.take()?.forceUnmount() }

  /// Runs a measurement, and counts the processor time of the cluster and the mount meanwhile.
  mutating func countingProcessorTime(_ body: () async throws -> Double) async throws -> Double {
    let pids = self.memberPids + (self.mount.map { [$0.pid] } ?? [])
    let before = (time: ContinuousClock.now, processor: ProcessorTime.of(pids))
    let value = try await body()
    self.usage.seconds += (ContinuousClock.now - before.time) / .seconds(1)
    self.usage.processorSeconds += ProcessorTime.of(pids) - before.processor
    return value
  }

  /// The number of cores that were busy during the measurements since the last call; nil without measurements, or if
  /// Blocktree does not serve the folder.
  mutating func takeBusyCores() -> Double? {
    defer { self.usage = (0, 0) }
    return self.memberPids.isEmpty || self.usage.seconds == 0 ? nil : self.usage.processorSeconds / self.usage.seconds
  }
}
