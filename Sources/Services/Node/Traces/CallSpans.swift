// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Traces
internal import Trust

/// Begins a span for each sampled call. The services themselves begin spans for the operations of session streams.
struct CallSpans: Sendable {
  /// The streams that end with their work. All others can last as long as their connection, so they get no spans.
  private static let transfers: [MethodDescriptor] = [
    Blocktree_V1_FilesystemService.Method.Read.descriptor, Blocktree_V1_FilesystemService.Method.Write.descriptor,
    Blocktree_V1_FilesystemService.Method.Upload.descriptor, Blocktree_V1_SectorService.Method.ReadSectors.descriptor,
    Blocktree_V1_BackupService.Method.Backup.descriptor, Blocktree_V1_BackupService.Method.BackupPieces.descriptor,
    Blocktree_V1_SnapshotService.Method.Install.descriptor, Blocktree_V1_FilesystemService.Method.Copy.descriptor,
  ]

  /// The full names of the streaming methods that are not transfers.
  static let endlessMethods: Set<String> = Set(
    SchemaDescriptors.fileSet.file.filter { $0.package == "blocktree.v1" }.flatMap(\.service).flatMap { service in
      service.method.filter { $0.clientStreaming || $0.serverStreaming }.map {
        "blocktree.v1.\(service.name)/\($0.name)"
      }
    }
  ).subtracting(Self.transfers.map(\.fullyQualifiedMethod))

  let recorder: TraceRecorder

  func begin(_ method: MethodDescriptor, by caller: Caller, _ metadata: Metadata) -> RecordedSpan? {
    // Ignore other services, such as health, which monitors call very often.
    guard method.service.fullyQualifiedService.hasPrefix("blocktree."),
      !Self.endlessMethods.contains(method.fullyQualifiedMethod)
    else { return nil }
    var parent: TraceContext?
    if caller.credential != nil {
      for text in metadata[stringValues: TraceContext.key] { parent = TraceContext(traceparent: text) }
    }
    return self.recorder.beginRequest(method.fullyQualifiedMethod, from: parent)
  }
}
