// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
package import GRPCCore
internal import Inodes
internal import SwiftProtobuf
internal import Trust

extension FilesystemServiceHandler {
  package func readExtendedAttributes(
    request: Blocktree_V1_ReadExtendedAttributesRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ReadExtendedAttributesResponse {
    try await self.performCall(request, context, self.readExtendedAttributes(_:_:))
  }

  package func changeExtendedAttribute(
    request: Blocktree_V1_ChangeExtendedAttributeRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ChangeExtendedAttributeResponse {
    let info = try await self.performChangingCall(request, context, self.changeExtendedAttribute(_:_:_:))
    return .with { $0.info = info.message }
  }

  func readExtendedAttributes(
    _ request: Blocktree_V1_ReadExtendedAttributesRequest, _ caller: CallerIdentity
  ) async throws(FilesystemError) -> Blocktree_V1_ReadExtendedAttributesResponse {
    let attributes: ExtendedAttributes
    if let file = try Self.openFileAddress(request.openFile, insteadOf: request.path) {
      attributes = try await self.openFiles.extendedAttributes(of: file, for: caller)
    } else {
      attributes = try await self.parts.attributes.extendedAttributes(
        of: FileReference(request), follow: request.follow, for: caller)
    }
    return .with { $0.attributes = attributes.messages }
  }

  func changeExtendedAttribute(
    _ request: Blocktree_V1_ChangeExtendedAttributeRequest, _ caller: CallerIdentity,
    _ droppable: DroppableChange? = nil
  ) async throws(FilesystemError) -> FileInfo {
    let value = Array(request.attribute.value)
    let change: ExtendedAttributes.Change
    switch request.change {
    case .set: change = .set(value)
    case .create: change = .create(value)
    case .replace: change = .replace(value)
    case .remove: change = .remove
    case .unspecified, .UNRECOGNIZED: throw .invalid(field: "change")
    }
    var asked = try OperationContext(caller, request)
    if let file = try Self.openFileAddress(request.openFile, insteadOf: request.path) {
      return try await self.openFiles.changeExtendedAttribute(request.attribute.name, of: file, change, asked)
    }
    asked.droppable = droppable
    return try await self.applyOnce(asked, at: FileReference(request)) { asked, path async throws(FilesystemError) in
      try await self.parts.attributes.changeExtendedAttribute(
        request.attribute.name, of: path, follow: request.follow, change, asked)
    }
  }
}
