// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf
internal import Trust

/// Finds the paths in a request that the client passes on without routing it, so that no site sees another's paths.
enum RequestPaths {
  /// A path of the request that a node of the directory must not see; nil if there is none.
  ///
  /// A private call whose request is unknown here counts as a call for `/`.
  static func firstPath(
    outside directory: TreePath, in request: [UInt8], of method: MethodDescriptor
  ) throws -> TreePath? {
    if directory.isRoot { return nil }
    let names: [String]
    if let type = Self.requestType(of: method) {
      names = try Self.decoded(type, request).namedPaths
    } else {
      names = ["/"]
    }
    for name in names where !Self.lies(name, in: directory) {
      guard let path = try? TreePath(parsing: name) else { throw BlocktreeError.invalidPath("malformed", path: name) }
      let privacy: CallPrivacy = CallPrivacy(
        service: method.service.fullyQualifiedService, method: method.method, paths: [path], atNodeIn: directory)
      if case .confidential = privacy { return path }
    }
    return nil
  }

  /// The files that a routed call of the filesystem service names, for the text of its errors.
  static func files(in request: [UInt8], of method: MethodDescriptor) -> [String] {
    if method.service == Blocktree_V1_LockService.descriptor {
      return [(try? Blocktree_V1_HoldLockRequest(request: request).path) ?? ""].filter { !$0.isEmpty }
    }
    guard method.service == Blocktree_V1_FilesystemService.descriptor, let type = Self.requestType(of: method),
      let names = try? Self.decoded(type, request).namedPaths
    else { return [] }
    return names.prefix(["Rename", "MakeLink", "Copy"].contains(method.method) ? 2 : 1).filter { !$0.isEmpty }
  }

  /// Whether a path is empty, or at or below the directory. The node reports what else is wrong with it.
  static func lies(_ path: String, in directory: TreePath) -> Bool {
    directory.isRoot || path.isEmpty || path.utf8.elementsEqual(directory.bytes)
      || path.utf8.starts(with: directory.bytes + [UInt8(ascii: "/")])
  }

  /// The node of an open file or another actor; empty if the address names none.
  static func node(of address: String) -> String {
    address.isEmpty ? "" : (try? ActorAddressParser.process(of: address)) ?? ""
  }

  private static func decoded<Request: PathNamingRequest>(
    _: Request.Type, _ bytes: [UInt8]
  ) throws -> any PathNamingRequest {
    try Request(request: bytes)
  }

  private static func requestType(of method: MethodDescriptor) -> (any PathNamingRequest.Type)? {
    switch method.fullyQualifiedMethod {
    case "blocktree.v1.FilesystemService/Stat": return Blocktree_V1_StatRequest.self
    case "blocktree.v1.FilesystemService/List": return Blocktree_V1_ListRequest.self
    case "blocktree.v1.FilesystemService/Read": return Blocktree_V1_ReadRequest.self
    case "blocktree.v1.FilesystemService/Write": return Blocktree_V1_WriteRequest.self
    case "blocktree.v1.FilesystemService/MakeDirectory": return Blocktree_V1_MakeDirectoryRequest.self
    case "blocktree.v1.FilesystemService/Rename": return Blocktree_V1_RenameRequest.self
    case "blocktree.v1.FilesystemService/Remove": return Blocktree_V1_RemoveRequest.self
    case "blocktree.v1.FilesystemService/Watch": return Blocktree_V1_WatchRequest.self
    case "blocktree.v1.FilesystemService/ReadFiles": return Blocktree_V1_ReadFilesRequest.self
    case "blocktree.v1.FilesystemService/Transact": return Blocktree_V1_TransactRequest.self
    case "blocktree.v1.FilesystemService/MakeSymbolicLink": return Blocktree_V1_MakeSymbolicLinkRequest.self
    case "blocktree.v1.FilesystemService/ReadSymbolicLink": return Blocktree_V1_ReadSymbolicLinkRequest.self
    case "blocktree.v1.FilesystemService/MakeLink": return Blocktree_V1_MakeLinkRequest.self
    case "blocktree.v1.FilesystemService/Upload": return Blocktree_V1_UploadRequest.self
    case "blocktree.v1.FilesystemService/CancelUpload": return Blocktree_V1_CancelUploadRequest.self
    case "blocktree.v1.FilesystemService/Copy": return Blocktree_V1_CopyRequest.self
    case "blocktree.v1.FilesystemService/Truncate": return Blocktree_V1_TruncateRequest.self
    case "blocktree.v1.FilesystemService/OpenFile": return Blocktree_V1_OpenFileRequest.self
    case "blocktree.v1.FilesystemService/KeepFiles": return Blocktree_V1_KeepFilesRequest.self
    case "blocktree.v1.FilesystemService/LockFile": return Blocktree_V1_LockFileRequest.self
    case "blocktree.v1.FilesystemService/FindFileLock": return Blocktree_V1_FindFileLockRequest.self
    case "blocktree.v1.FilesystemService/CloseFiles": return Blocktree_V1_CloseFilesRequest.self
    case "blocktree.v1.FilesystemService/SetAttributes": return Blocktree_V1_SetAttributesRequest.self
    case "blocktree.v1.FilesystemService/ReadExtendedAttributes": return Blocktree_V1_ReadExtendedAttributesRequest.self
    case "blocktree.v1.FilesystemService/ChangeExtendedAttribute":
      return Blocktree_V1_ChangeExtendedAttributeRequest.self
    case "blocktree.v1.FilesystemService/StatFilesystem": return Blocktree_V1_StatFilesystemRequest.self
    case "blocktree.v1.FilesystemService/HoldLeases": return Blocktree_V1_HoldLeasesRequest.self
    case "blocktree.v1.FilesystemService/OpenSession": return Blocktree_V1_FilesystemServiceOpenSessionRequest.self
    case "blocktree.v1.FilesystemService/CancelOperation": return Blocktree_V1_CancelOperationRequest.self
    case "blocktree.v1.FilesystemService/Session": return Blocktree_V1_FilesystemServiceSessionRequest.self
    case "blocktree.v1.FilesystemService/Grant": return Blocktree_V1_GrantRequest.self
    case "blocktree.v1.FilesystemService/Revoke": return Blocktree_V1_RevokeRequest.self
    case "blocktree.v1.FilesystemService/Rekey": return Blocktree_V1_RekeyRequest.self
    case "blocktree.v1.FilesystemService/CutOff": return Blocktree_V1_CutOffRequest.self
    case "blocktree.v1.FilesystemService/ChangeShare": return Blocktree_V1_ChangeShareRequest.self
    case "blocktree.v1.FilesystemService/Drain": return Blocktree_V1_DrainRequest.self
    case "blocktree.v1.FilesystemService/ListTasks": return Blocktree_V1_ListTasksRequest.self
    case "blocktree.v1.FilesystemService/ListShares": return Blocktree_V1_ListSharesRequest.self
    case "blocktree.v1.FilesystemService/FindEntries": return Blocktree_V1_FindEntriesRequest.self
    case "blocktree.v1.FilesystemService/AddCredential": return Blocktree_V1_AddCredentialRequest.self
    case "blocktree.v1.RelayService/Call": return Blocktree_V1_CallRequest.self
    case "blocktree.v1.RelayService/Send": return Blocktree_V1_SendRequest.self
    case "blocktree.v1.RelayService/Session": return Blocktree_V1_RelayServiceSessionRequest.self
    case "blocktree.v1.RelayService/Attach": return Blocktree_V1_AttachRequest.self
    case "blocktree.v1.RelayService/WatchActors": return Blocktree_V1_WatchActorsRequest.self
    case "blocktree.v1.RelayService/ListHosts": return Blocktree_V1_ListHostsRequest.self
    case "blocktree.v1.ExposureService/Expose": return Blocktree_V1_ExposeRequest.self
    case "blocktree.v1.ExposureService/CheckExposed": return Blocktree_V1_CheckExposedRequest.self
    case "blocktree.v1.DiscoveryService/Find": return Blocktree_V1_FindRequest.self
    default: return nil
    }
  }
}

/// A message that can name files, directories or actors.
protocol PathNamingRequest: SwiftProtobuf.Message {
  /// Empty for fields that are not set.
  var namedPaths: [String] { get }
}

extension Blocktree_V1_FilesystemServiceSessionRequest: PathNamingRequest {
  var namedPaths: [String] { self.operations.flatMap(\.namedPaths) }
}

extension Blocktree_V1_FilesystemOperation: PathNamingRequest {
  var namedPaths: [String] {
    switch self.operation {
    case .stat(let request)?: request.namedPaths
    case .list(let request)?: request.namedPaths
    case .makeDirectory(let request)?: request.namedPaths
    case .makeSymbolicLink(let request)?: request.namedPaths
    case .readSymbolicLink(let request)?: request.namedPaths
    case .makeLink(let request)?: request.namedPaths
    case .read(let request)?: request.namedPaths
    case .write(let request)?: request.namedPaths
    case .truncate(let request)?: request.namedPaths
    case .rename(let request)?: request.namedPaths
    case .remove(let request)?: request.namedPaths
    case .setAttributes(let request)?: request.namedPaths
    case .statFilesystem(let request)?: request.namedPaths
    case .openFile(let request)?: request.namedPaths
    case .keepFiles(let request)?: request.namedPaths
    case .lockFile(let request)?: request.namedPaths
    case .findFileLock(let request)?: request.namedPaths
    case .closeFiles(let request)?: request.namedPaths
    case .readExtendedAttributes(let request)?: request.namedPaths
    case .changeExtendedAttribute(let request)?: request.namedPaths
    case .readFiles(let request)?: request.namedPaths
    case .transact(let request)?: request.namedPaths
    case nil: []
    }
  }
}

extension Blocktree_V1_RelayServiceSessionRequest: PathNamingRequest {
  var namedPaths: [String] { self.addresses.flatMap(\.namedPaths) }
}

extension Blocktree_V1_AddCredentialRequest: PathNamingRequest {
  var namedPaths: [String] {
    guard self.rootSignature.isEmpty else { return ["/"] }
    guard let file = try? CredentialFile(bytes: [UInt8](self.credential)) else { return [] }
    return ["\(file.claims.domainPath.path)"]
  }
}

extension Blocktree_V1_WriteHeader: PathNamingRequest {
  var namedPaths: [String] { [self.path, RequestPaths.node(of: self.openFile), self.known.path] }
}

extension Blocktree_V1_ServiceAddress: PathNamingRequest {
  var namedPaths: [String] { [self.scope, RequestPaths.node(of: self.actor)] }
}

extension Blocktree_V1_StatRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path, RequestPaths.node(of: self.openFile), self.known.path] }
}

extension Blocktree_V1_ListRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path, self.known.path] }
}

extension Blocktree_V1_ReadRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path, RequestPaths.node(of: self.openFile), self.known.path] }
}

extension Blocktree_V1_WriteRequest: PathNamingRequest {
  var namedPaths: [String] { self.header.namedPaths }
}

extension Blocktree_V1_MakeDirectoryRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path, self.known.path] }
}

extension Blocktree_V1_RenameRequest: PathNamingRequest {
  var namedPaths: [String] { [self.from, self.to, self.knownFrom.path, self.knownTo.path] }
}

extension Blocktree_V1_RemoveRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path, self.known.path] }
}

extension Blocktree_V1_WatchRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path] }
}

extension Blocktree_V1_ReadFilesRequest: PathNamingRequest {
  var namedPaths: [String] { [self.directory] }
}

extension Blocktree_V1_TransactRequest: PathNamingRequest {
  var namedPaths: [String] { [self.directory] }
}

extension Blocktree_V1_MakeSymbolicLinkRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path, self.known.path] }
}

extension Blocktree_V1_ReadSymbolicLinkRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path, self.known.path] }
}

extension Blocktree_V1_MakeLinkRequest: PathNamingRequest {
  var namedPaths: [String] { [self.existing, self.path, self.knownExisting.path, self.known.path] }
}

extension Blocktree_V1_UploadRequest: PathNamingRequest {
  var namedPaths: [String] { self.header.namedPaths }
}

extension Blocktree_V1_CancelUploadRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path] }
}

extension Blocktree_V1_CopyRequest: PathNamingRequest {
  var namedPaths: [String] { [self.source] + self.header.namedPaths }
}

extension Blocktree_V1_TruncateRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path, RequestPaths.node(of: self.openFile), self.known.path] }
}

extension Blocktree_V1_OpenFileRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path, self.known.path] }
}

extension Blocktree_V1_KeepFilesRequest: PathNamingRequest {
  var namedPaths: [String] { self.openFiles.map(RequestPaths.node(of:)) }
}

extension Blocktree_V1_LockFileRequest: PathNamingRequest {
  var namedPaths: [String] { [RequestPaths.node(of: self.openFile)] }
}

extension Blocktree_V1_FindFileLockRequest: PathNamingRequest {
  var namedPaths: [String] { [RequestPaths.node(of: self.openFile)] }
}

extension Blocktree_V1_CloseFilesRequest: PathNamingRequest {
  var namedPaths: [String] { self.openFiles.map(RequestPaths.node(of:)) }
}

extension Blocktree_V1_SetAttributesRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path, RequestPaths.node(of: self.openFile), self.known.path] }
}

extension Blocktree_V1_ReadExtendedAttributesRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path, RequestPaths.node(of: self.openFile), self.known.path] }
}

extension Blocktree_V1_ChangeExtendedAttributeRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path, RequestPaths.node(of: self.openFile), self.known.path] }
}

extension Blocktree_V1_StatFilesystemRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path, self.known.path] }
}

extension Blocktree_V1_HoldLeasesRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path] }
}

extension Blocktree_V1_FilesystemServiceOpenSessionRequest: PathNamingRequest {
  var namedPaths: [String] { [] }
}

extension Blocktree_V1_CancelOperationRequest: PathNamingRequest {
  var namedPaths: [String] { [] }
}

extension Blocktree_V1_GrantRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path] }
}

extension Blocktree_V1_RevokeRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path] }
}

extension Blocktree_V1_RekeyRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path] }
}

extension Blocktree_V1_CutOffRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path] }
}

extension Blocktree_V1_ChangeShareRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path] }
}

extension Blocktree_V1_DrainRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path] }
}

extension Blocktree_V1_ListTasksRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path] }
}

extension Blocktree_V1_ListSharesRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path] }
}

extension Blocktree_V1_FindEntriesRequest: PathNamingRequest {
  var namedPaths: [String] { [self.path] }
}

extension Blocktree_V1_CallRequest: PathNamingRequest {
  var namedPaths: [String] { [self.scope, RequestPaths.node(of: self.actor)] }
}

extension Blocktree_V1_SendRequest: PathNamingRequest {
  var namedPaths: [String] { [self.scope, RequestPaths.node(of: self.actor)] }
}

extension Blocktree_V1_AttachRequest: PathNamingRequest {
  var namedPaths: [String] { [] }
}

extension Blocktree_V1_WatchActorsRequest: PathNamingRequest {
  var namedPaths: [String] { self.actors.map(RequestPaths.node(of:)) }
}

extension Blocktree_V1_ListHostsRequest: PathNamingRequest {
  var namedPaths: [String] { [self.scope] }
}

extension Blocktree_V1_ExposeRequest: PathNamingRequest {
  var namedPaths: [String] { [] }
}

extension Blocktree_V1_CheckExposedRequest: PathNamingRequest {
  var namedPaths: [String] { [self.scope] }
}

extension Blocktree_V1_FindRequest: PathNamingRequest {
  var namedPaths: [String] { [self.scope] }
}
