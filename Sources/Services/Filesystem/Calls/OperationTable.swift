// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import GRPCCore
internal import Inodes
internal import SwiftProtobuf
package import Transport

/// Declares each operation of the filesystem service once: its method, its kind, and its implementation. Calls,
/// sessions and messages all use these rows.
package struct OperationTable: CallTable, Sendable {
  private typealias Method = Blocktree_V1_FilesystemService.Method

  package static let services: [ServiceDescriptor] = [
    Blocktree_V1_FilesystemService.descriptor, Blocktree_V1_WebLinkService.descriptor,
  ]
  /// Methods whose handlers use the stream of the transport directly, see `ServerContext.directStream`.
  package static let directMethods: [MethodDescriptor] = [Method.Session.descriptor]

  let runner: OperationRunner
  package internal(set) var unaryCalls: [UnaryCall] = []
  package internal(set) var serverStreamingCalls: [SingleRequestMethod] = []
  package internal(set) var clientStreamingCalls: [StreamedRequestMethod] = []
  var sessionOperations: [SessionRow] = []

  package static func files(_ files: FilesystemServiceHandler) -> OperationTable {
    var table: OperationTable = OperationTable(runner: files.runner)
    table.addOperationsOfSessions(files)
    table.add(Method.OpenSession.descriptor, .unconfirmed, files.openSession)
    table.add(Method.CancelOperation.descriptor, .steps, files.cancelOperation)
    table.add(Method.CancelUpload.descriptor, .partOfUpload, files.cancelUpload)
    table.add(Method.FindEntries.descriptor, .read, files.findEntries)
    table.add(Method.ListShares.descriptor, .steps, files.listShares)
    table.add(Method.AddCredential.descriptor, .steps, files.addCredential)
    table.add(Method.Grant.descriptor, .accessChange, files.grant)
    table.add(Method.Revoke.descriptor, .accessChange, files.revoke)
    table.add(Method.Rekey.descriptor, .accessChange, files.rekey)
    table.add(Method.CutOff.descriptor, .accessChange, files.cutOff)
    table.add(Method.ChangeShare.descriptor, .accessChange, files.changeShare)
    table.add(Method.Drain.descriptor, .leaderTask, files.drain)
    table.add(Method.ListTasks.descriptor, .leaderTask, files.listTasks)
    table.addStreams(files)
    return table
  }

  package static func webLinks(_ files: FilesystemServiceHandler) -> OperationTable {
    typealias Method = Blocktree_V1_WebLinkService.Method
    let links: WebLinkServiceHandler = WebLinkServiceHandler(core: files.filesystem)
    var table: OperationTable = OperationTable(runner: files.runner)
    table.add(Method.MakeWebLink.descriptor, .steps, links.make)
    table.add(Method.ListWebLinks.descriptor, .steps, links.list)
    table.add(Method.WithdrawWebLink.descriptor, .steps, links.withdraw)
    table.add(Method.OpenWebLink.descriptor, .steps, links.open)
    return table
  }

  /// The operations that sessions take, too. A session searches these rows in order, so frequent ones come first.
  private mutating func addOperationsOfSessions(_ files: FilesystemServiceHandler) {
    self.add(
      Method.Stat.descriptor, .read, files.stat,
      inSession: { if case .stat(let request) = $0 { request } else { nil } }, as: { .info($0.info) })
    self.addToSessions(
      Method.Read.descriptor, .read, files.readInOneMessage,
      { if case .read(let request) = $0 { request } else { nil } }, as: { .read($0) })
    self.addToSessions(
      Method.Write.descriptor, .change, files.writeInOneMessage,
      { if case .write(let request) = $0 { request } else { nil } }, as: { .info($0.message) })
    self.add(
      Method.List.descriptor, .read, files.list,
      inSession: { if case .list(let request) = $0 { request } else { nil } }, as: { .list($0) })
    self.add(
      Method.OpenFile.descriptor, .change, files.openFile,
      inSession: { if case .openFile(let request) = $0 { request } else { nil } }, as: { .opened($0) })
    self.add(
      Method.CloseFiles.descriptor, .read, files.closeFiles,
      inSession: { if case .closeFiles(let request) = $0 { request } else { nil } }, as: { .closed($0) })
    self.add(
      Method.SetAttributes.descriptor, .change, files.setAttributes,
      inSession: { if case .setAttributes(let request) = $0 { request } else { nil } }, as: { .info($0.info) })
    self.add(
      Method.Remove.descriptor, .change, files.remove,
      inSession: { if case .remove(let request) = $0 { request } else { nil } }, as: { .remove($0) })
    self.add(
      Method.MakeDirectory.descriptor, .change, files.makeDirectory,
      inSession: { if case .makeDirectory(let request) = $0 { request } else { nil } }, as: { .info($0.info) })
    self.add(
      Method.Rename.descriptor, .change, files.rename,
      inSession: { if case .rename(let request) = $0 { request } else { nil } }, as: { .info($0.info) })
    self.add(
      Method.ReadFiles.descriptor, .read, files.readFiles,
      inSession: { if case .readFiles(let request) = $0 { request } else { nil } }, as: { .files($0) })
    self.add(
      Method.Transact.descriptor, .change, files.transact,
      inSession: { if case .transact(let request) = $0 { request } else { nil } }, as: { .transacted($0) })
    self.add(
      Method.Truncate.descriptor, .change, files.truncate,
      inSession: { if case .truncate(let request) = $0 { request } else { nil } }, as: { .info($0.info) })
    self.add(
      Method.LockFile.descriptor, .unconfirmed, files.lockFile,
      inSession: { if case .lockFile(let request) = $0 { request } else { nil } }, as: { .locked($0) })
    self.add(
      Method.FindFileLock.descriptor, .read, files.findFileLock,
      inSession: { if case .findFileLock(let request) = $0 { request } else { nil } }, as: { .foundLock($0) })
    self.add(
      Method.KeepFiles.descriptor, .unconfirmed, files.keepFiles,
      inSession: { if case .keepFiles(let request) = $0 { request } else { nil } }, as: { .kept($0) })
    self.add(
      Method.MakeLink.descriptor, .change, files.makeLink,
      inSession: { if case .makeLink(let request) = $0 { request } else { nil } }, as: { .info($0.info) })
    self.add(
      Method.MakeSymbolicLink.descriptor, .change, files.makeSymbolicLink,
      inSession: { if case .makeSymbolicLink(let request) = $0 { request } else { nil } }, as: { .info($0.info) })
    self.add(
      Method.ReadSymbolicLink.descriptor, .read, files.readSymbolicLink,
      inSession: { if case .readSymbolicLink(let request) = $0 { request } else { nil } }, as: { .symbolicLink($0) })
    self.add(
      Method.ReadExtendedAttributes.descriptor, .read, files.readExtendedAttributes,
      inSession: { if case .readExtendedAttributes(let request) = $0 { request } else { nil } },
      as: { .extendedAttributes($0) })
    self.add(
      Method.ChangeExtendedAttribute.descriptor, .change, files.changeExtendedAttribute,
      inSession: { if case .changeExtendedAttribute(let request) = $0 { request } else { nil } },
      as: { .info($0.info) })
    self.add(
      Method.StatFilesystem.descriptor, .read, files.statFilesystem,
      inSession: { if case .statFilesystem(let request) = $0 { request } else { nil } }, as: { .filesystem($0) })
  }

  private mutating func addStreams(_ files: FilesystemServiceHandler) {
    let (runner, rows): (OperationRunner, [SessionRow]) = (self.runner, self.sessionOperations)
    self.serverStreamingCalls = [
      SingleRequestMethod(serializing: Method.Read.descriptor) { request, write, context in
        try await runner.reading(Invocation(context)) {
          try await files.read(request, $0) { try await write($0.serializedParts()) }
        }
      },
      SingleRequestMethod(Method.Watch.descriptor) { request, response, context in
        try await runner.reading(Invocation(context)) { try await files.watch(request, response, $0, context) }
      },
      SingleRequestMethod(Method.Copy.descriptor) { request, response, context in
        try await runner.writing(Invocation(context)) { try await files.copy(request, response, $0, context) }
      },
    ]
    self.clientStreamingCalls = [
      StreamedRequestMethod(Method.Write.descriptor, decode: Blocktree_V1_WriteRequest.init(sharing:)) {
        request, context in
        let paced: PacedUpload<Blocktree_V1_WriteRequest> = PacedUpload(request, context, files.parts.uploadStarts)
        defer { paced.end() }
        return try await runner.writing(Invocation(context), checksCallerFirst: false) {
          try await files.write(paced.messages, $0)
        }
      },
      StreamedRequestMethod(Method.Upload.descriptor, decode: Blocktree_V1_UploadRequest.init(sharing:)) {
        request, response, context in
        let paced: PacedUpload<Blocktree_V1_UploadRequest> = PacedUpload(request, context, files.parts.uploadStarts)
        defer { paced.end() }
        try await runner.writing(Invocation(context)) { try await files.upload(paced.messages, response, $0) }
      },
      StreamedRequestMethod(Method.HoldLeases.descriptor, decode: { try .init(serializedBytes: $0) }) {
        request, response, context in
        try await runner.reading(Invocation(context)) { try await files.holdLeases(request, response, $0, context) }
      },
      StreamedRequestMethod(direct: Method.Session.descriptor) { context in
        try await runner.reading(Invocation(context)) {
          try await FilesystemSession(files, rows, $0, callerCheck: context.callerCheck).run(context.directStream)
        }
      },
    ]
  }
}
