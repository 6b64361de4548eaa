// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Transport

/// A request to the filesystem service, and how to send it.
protocol FileMessage: Sendable {
  typealias Outcome = Blocktree_V1_FilesystemResult.OneOf_Result

  /// Sends the message as a separate call, not over a stream that many operations share.
  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome
}

/// An operation on files: its request, and everything that the client must know about it.
///
/// A new operation defines in `FileCall+Schema.swift` how it is sent. It adopts ``FileQuery``, or ``FileChange`` if it
/// changes something; and ``FileTargetCall``, ``NameTargetCall``, ``TwoNameCall`` or ``BaseDirectoryCall``, which
/// select the cluster.
protocol FileCall: FileMessage {
  /// Whether the operation changes something.
  var isMutation: Bool { get }
  /// Whether the request can carry an operation id, by which a process recognises a retry. False for queries, which
  /// need none.
  var takesOperationID: Bool { get }
  var id: Blocktree_V1_OperationId? { get set }

  /// Sets the files, in the order of the operation's paths.
  mutating func setFileReferences(_ places: [PathAndFileID])

  /// Requests that replaced content is deleted, unless the request asks for the trash.
  mutating func skipTrashForReplaced()
  /// Requests that removed and replaced content is deleted, unless the request asks for the trash.
  mutating func skipTrash()
  /// Requests that temporary files are deleted: the caller's own, if they are younger than this many seconds.
  mutating func applyTrashRule(minimumAge seconds: UInt32)
  /// Requests that removed and replaced files of any age go into the trash, even if no trash rule applies to them.
  /// A permanent request stays as it is.
  ///
  /// - Parameter seconds: how long to keep a file to which no rule applies.
  mutating func requestTrashingWithoutRule(for seconds: UInt32)
  mutating func setOrigin(_ origin: RequestOrigin)

  /// Performs the operation at the cluster that serves its paths.
  func performRouted<Result>(
    by router: ClientRouter, timeout: Duration?, _ attempt: FileRequest.Attempt<Result>
  ) async throws -> Result
}

extension FileCall {
  mutating func skipTrashForReplaced() {}
  mutating func skipTrash() { self.skipTrashForReplaced() }
  mutating func applyTrashRule(minimumAge seconds: UInt32) {}
  mutating func requestTrashingWithoutRule(for seconds: UInt32) {}
  mutating func setOrigin(_ origin: RequestOrigin) {}
}

// MARK: Queries and changes

/// An operation that changes nothing, so it can always be retried.
protocol FileQuery: FileCall {}

extension FileQuery {
  var isMutation: Bool { false }
  var takesOperationID: Bool { false }
  var id: Blocktree_V1_OperationId? {
    get { nil }
    set {}
  }
}

/// An operation that changes something. Its id makes retries safe.
protocol FileChange: FileCall {
  var hasOperation: Bool { get }
  var operation: Blocktree_V1_OperationId { get set }
}

extension FileChange {
  var isMutation: Bool { true }
  var takesOperationID: Bool { true }
  var id: Blocktree_V1_OperationId? {
    get { self.hasOperation ? self.operation : nil }
    set { if let newValue { self.operation = newValue } }
  }
}

// MARK: Paths

/// An operation with one path.
protocol OnePathCall: FileCall, KnownFileMessage {
  /// How many levels above the path the search for the responsible cluster starts: 0 for the path itself, 1 for its
  /// parent directory.
  static var levelsAbovePath: Int { get }
}

extension OnePathCall {
  mutating func setFileReferences(_ places: [PathAndFileID]) {
    if let place = places.first { self.setFileReference(place) }
  }
}

/// An operation on the file at the path.
protocol FileTargetCall: OnePathCall {}

extension FileTargetCall {
  static var levelsAbovePath: Int { 0 }
}

/// An operation on the name itself, which is stored in the parent directory.
protocol NameTargetCall: OnePathCall {}

extension NameTargetCall {
  static var levelsAbovePath: Int { 1 }
}

/// An operation on files below one directory.
protocol BaseDirectoryCall: FileCall {
  var directory: String { get set }
}

extension BaseDirectoryCall {
  mutating func setFileReferences(_ places: [PathAndFileID]) {}
}

/// An operation on two names, which must belong to the same generation.
protocol TwoNameCall: FileCall {
  var names: (first: String, second: String) { get set }
  /// For each name, the file itself or its parent directory, if known from an earlier answer; nil to use only the path.
  var knownFilesOrParents: (first: Blocktree_V1_KnownFile?, second: Blocktree_V1_KnownFile?) { get set }
}

extension TwoNameCall {
  mutating func setFileReferences(_ places: [PathAndFileID]) {
    guard places.count == 2 else { return }
    self.knownFilesOrParents = (.init(places[0]), .init(places[1]))
    self.names = (places[0].hasStalePath ? "" : self.names.first, places[1].hasStalePath ? "" : self.names.second)
  }

  /// The paths that select the cluster.
  var routingPaths: (first: String, second: String) {
    let (names, known) = (self.names, self.knownFilesOrParents)
    return (
      names.first.isEmpty ? known.first?.routingPath ?? "" : names.first,
      names.second.isEmpty ? known.second?.routingPath ?? "" : names.second
    )
  }

  /// Sets the new paths after symbolic links were followed.
  mutating func updatePaths(to paths: PathPair) {
    let names = self.names
    self.names = (names.first.isEmpty ? "" : "\(paths.first)", names.second.isEmpty ? "" : "\(paths.second)")
  }
}
