// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import SwiftProtobuf

/// Work that processes do in the background, with its progress at the time of the answer. If the process crashes, the
/// next leader of the cluster continues the work.
public struct BackgroundTask: Hashable, Sendable {
  /// The kind of work. Programs must expect kinds that they do not know.
  public struct Kind: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
    public let rawValue: Int

    public init(rawValue: Int) {
      self.rawValue = rawValue
    }

    /// Gives everything at or below a path new keys, and encrypts it again with them.
    public static let rekey = Kind(rawValue: 1)
    /// Moves a directory from its own cluster back to the cluster above.
    public static let drain = Kind(rawValue: 2)
    /// Makes the manager of an automatic share the owner of the files in it.
    public static let handover: Kind = Kind(rawValue: 3)

    /// `rekey`, `drain`, `handover`, or `kind-` and a number.
    public var description: String {
      switch self {
      case .rekey: "rekey"
      case .drain: "drain"
      case .handover: "handover"
      default: "kind-\(self.rawValue)"
      }
    }
  }

  public enum State: String, Hashable, Sendable {
    case running
    /// Waiting for the next attempt; ``BackgroundTask/problem`` says why.
    case waiting
    /// Done; ``BackgroundTask/problem`` says what could not be done, if anything.
    case finished
    /// Cancelled before it was done.
    case cancelled
  }

  /// Identifies the task; never reused.
  public var id: String
  public var kind: Kind
  /// The path of the file or directory when the task began.
  public var path: String
  public var file: FileID
  public var started: Timestamp
  public var state: State
  /// Files, directories and links that are done. All counters restart from zero when another process takes over.
  public var inodesDone: UInt64
  /// Files, directories and links counted so far; the number can still grow.
  public var inodesTotal: UInt64
  /// Bytes of content that are done.
  public var bytesDone: UInt64
  /// Bytes of content counted so far.
  public var bytesTotal: UInt64
  /// The current step, as a text for people.
  public var step: String
  /// The reason for waiting, or the work that could not be done, as a text for people; nil if there is none.
  public var problem: String?
  /// For a drain: the limits on space that end or change with it, one sentence for each.
  public var notes: [String] = []

  public init(
    id: String, kind: Kind, path: String, file: FileID, started: Timestamp, state: State, inodesDone: UInt64 = 0,
    inodesTotal: UInt64 = 0, bytesDone: UInt64 = 0, bytesTotal: UInt64 = 0, step: String = "", problem: String? = nil
  ) {
    self.id = id
    self.kind = kind
    self.path = path
    self.file = file
    self.started = started
    self.state = state
    self.inodesDone = inodesDone
    self.inodesTotal = inodesTotal
    self.bytesDone = bytesDone
    self.bytesTotal = bytesTotal
    self.step = step
    self.problem = problem
  }

  /// Whether the task has ended.
  public var isOver: Bool { self.state == .finished || self.state == .cancelled }
}

extension BackgroundTask {
  /// The maximum number of tasks in an answer, by the schema.
  static let tasksPerAnswerMax = 1_000

  init(_ message: Blocktree_V1_Task) throws(BlocktreeError) {
    guard !message.id.isEmpty else { throw .malformedAnswer("id") }
    guard message.kind != .unspecified else { throw .malformedAnswer("kind") }
    let state: State
    switch message.state {
    case .running: state = .running
    case .waiting: state = .waiting
    case .finished: state = .finished
    case .cancelled: state = .cancelled
    // Refuse an unknown state: a caller that waits for the task could not tell when it has ended.
    case .unspecified, .UNRECOGNIZED: throw .malformedAnswer("state")
    }
    try self.init(
      id: message.id, kind: Kind(rawValue: message.kind.rawValue), path: message.path, file: FileID(message.fileID),
      started: Timestamp(nanoseconds: message.startedNs), state: state, inodesDone: message.inodesDone,
      inodesTotal: message.inodesTotal, bytesDone: message.bytesDone, bytesTotal: message.bytesTotal,
      step: message.step, problem: message.problem.isEmpty ? nil : message.problem)
    self.notes = message.notes
  }
}
