// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport

// MARK: Operations that change nothing

extension Blocktree_V1_StatRequest: FileQuery, FileTargetCall, OpenFileMessage {
  var sessionOperation: Blocktree_V1_FilesystemOperation.OneOf_Operation { .stat(self) }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .info(try await connection.filesystem.stat(self, options: options).info)
  }
}

extension Blocktree_V1_ListRequest: FileQuery, FileTargetCall {
  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .list(try await connection.filesystem.list(self, options: options))
  }
}

extension Blocktree_V1_ReadSymbolicLinkRequest: FileQuery, NameTargetCall {
  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .symbolicLink(try await connection.filesystem.readSymbolicLink(self, options: options))
  }
}

extension Blocktree_V1_ReadRequest: FileQuery, FileTargetCall, OpenFileMessage {
  var sessionOperation: Blocktree_V1_FilesystemOperation.OneOf_Operation { .read(self) }
  var transferByteCount: Int { Int(clamping: self.length) + 256 }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    let read = try await connection.filesystem.read(self, options: options) { response in
      var whole = Blocktree_V1_ReadResponse()
      for try await part in response.messages {
        if part.hasInfo { whole.info = part.info }
        if part.hasStretch { whole.stretch = part.stretch }
        whole.data.append(part.data)
      }
      return whole
    }
    return .read(read)
  }
}

extension Blocktree_V1_StatFilesystemRequest: FileQuery, FileTargetCall {
  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .filesystem(try await connection.filesystem.statFilesystem(self, options: options))
  }
}

extension Blocktree_V1_ReadExtendedAttributesRequest: FileQuery, FileTargetCall, OpenFileMessage {
  var sessionOperation: Blocktree_V1_FilesystemOperation.OneOf_Operation { .readExtendedAttributes(self) }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .extendedAttributes(try await connection.filesystem.readExtendedAttributes(self, options: options))
  }
}

extension Blocktree_V1_ReadFilesRequest: FileQuery, BaseDirectoryCall {
  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .files(try await connection.filesystem.readFiles(self, options: options))
  }
}

// MARK: Operations that change something

extension Blocktree_V1_MakeDirectoryRequest: FileChange, NameTargetCall {
  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .info(try await connection.filesystem.makeDirectory(self, options: options).info)
  }
}

extension Blocktree_V1_MakeSymbolicLinkRequest: FileChange, NameTargetCall {
  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .info(try await connection.filesystem.makeSymbolicLink(self, options: options).info)
  }
}

extension Blocktree_V1_MakeLinkRequest: FileChange, TwoNameCall {
  var names: (first: String, second: String) {
    get { (self.existing, self.path) }
    set { (self.existing, self.path) = newValue }
  }
  var knownFilesOrParents: (first: Blocktree_V1_KnownFile?, second: Blocktree_V1_KnownFile?) {
    get { (self.hasKnownExisting ? self.knownExisting : nil, self.hasKnown ? self.known : nil) }
    set {
      if let first = newValue.first { self.knownExisting = first } else { self.clearKnownExisting() }
      if let second = newValue.second { self.known = second } else { self.clearKnown() }
    }
  }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .info(try await connection.filesystem.makeLink(self, options: options).info)
  }
}

extension Blocktree_V1_WriteRequest: FileChange, FileTargetCall, OpenFileMessage {
  var sessionOperation: Blocktree_V1_FilesystemOperation.OneOf_Operation { .write(self) }
  var path: String {
    get { self.header.path }
    set { self.header.path = newValue }
  }
  var hasKnown: Bool { self.header.hasKnown }
  var known: Blocktree_V1_KnownFile {
    get { self.header.known }
    set { self.header.known = newValue }
  }
  mutating func clearKnown() { self.header.clearKnown() }
  var hasOperation: Bool { self.header.hasOperation }
  var operation: Blocktree_V1_OperationId {
    get { self.header.operation }
    set { self.header.operation = newValue }
  }
  /// A write to an open file gets its id from ``OpenFile``.
  var takesOperationID: Bool { self.header.openFile.isEmpty }
  private var writesWholeFile: Bool { self.header.writesWholeFile }
  var transferByteCount: Int { self.data.count + 256 }
  var messageByteCount: Int { self.data.count + 256 }

  mutating func skipTrashForReplaced() { self.header.skipTrash() }
  mutating func requestTrashingWithoutRule(for seconds: UInt32) { self.header.requestTrashingWithoutRule(for: seconds) }
  mutating func setOrigin(_ origin: RequestOrigin) { self.header.origin = origin.message }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    let response = try await connection.filesystem.write(options: options) { stream in
      var request = self
      // The size also completes a request without data.
      request.totalByteCount = UInt64(self.data.count) &+ self.zeros
      try await stream.write(request)
    }
    return .info(response.info)
  }
}

extension Blocktree_V1_WriteHeader {
  /// Only a write of a whole file replaces a file.
  private var mayReplaceFile: Bool { ![.atOffset, .append, .enlarge].contains(self.writeMode) }

  mutating func skipTrash() { if self.mayReplaceFile, self.keptSeconds == 0 { self.permanent = true } }

  mutating func requestTrashingWithoutRule(for seconds: UInt32) {
    if self.mayReplaceFile, !self.permanent { self.keptSeconds = seconds }
  }
}

extension Blocktree_V1_TruncateRequest: FileChange, FileTargetCall, OpenFileMessage {
  var sessionOperation: Blocktree_V1_FilesystemOperation.OneOf_Operation { .truncate(self) }

  /// Truncating to nothing counts as replacing.
  mutating func skipTrashForReplaced() { self.permanent = self.size == 0 }
  mutating func applyTrashRule(minimumAge seconds: UInt32) { self.minimumAgeSeconds = self.size == 0 ? seconds : 0 }
  mutating func setOrigin(_ origin: RequestOrigin) { self.origin = origin.message }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .info(try await connection.filesystem.truncate(self, options: options).info)
  }
}

extension Blocktree_V1_RenameRequest: FileChange, TwoNameCall {
  var names: (first: String, second: String) {
    get { (self.from, self.to) }
    set { (self.from, self.to) = newValue }
  }
  var knownFilesOrParents: (first: Blocktree_V1_KnownFile?, second: Blocktree_V1_KnownFile?) {
    get { (self.hasKnownFrom ? self.knownFrom : nil, self.hasKnownTo ? self.knownTo : nil) }
    set {
      if let first = newValue.first { self.knownFrom = first } else { self.clearKnownFrom() }
      if let second = newValue.second { self.knownTo = second } else { self.clearKnownTo() }
    }
  }

  mutating func skipTrashForReplaced() { self.permanent = !self.replacesContents }
  mutating func applyTrashRule(minimumAge seconds: UInt32) { self.minimumAgeSeconds = seconds }
  mutating func requestTrashingWithoutRule(for seconds: UInt32) {
    if !self.permanent { (self.keptSeconds, self.minimumAgeSeconds) = (seconds, 0) }
  }
  mutating func setOrigin(_ origin: RequestOrigin) { self.origin = origin.message }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .info(try await connection.filesystem.rename(self, options: options).info)
  }
}

extension Blocktree_V1_RemoveRequest: FileChange, NameTargetCall {
  mutating func skipTrash() { self.permanent = !self.toTrash }
  mutating func applyTrashRule(minimumAge seconds: UInt32) {
    // An explicit request for the trash applies to files of any age.
    if self.kind == .file || self.kind == .directory, !self.toTrash { self.minimumAgeSeconds = seconds }
  }
  mutating func requestTrashingWithoutRule(for seconds: UInt32) {
    guard !self.permanent else { return }
    // An empty directory has no content to lose, but belongs to a tree that a rule keeps.
    if self.kind == .directory { (self.toTrash, self.minimumAgeSeconds) = (true, 0) }
    guard self.kind == .file else { return }
    (self.toTrash, self.keptSeconds, self.minimumAgeSeconds) = (true, seconds, 0)
  }
  mutating func setOrigin(_ origin: RequestOrigin) { self.origin = origin.message }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .remove(try await connection.filesystem.remove(self, options: options))
  }
}

extension Blocktree_V1_TransactRequest: FileChange, BaseDirectoryCall {
  /// `permanent` would also delete the removed files.
  mutating func skipTrashForReplaced() { if !self.steps.contains(where: \.remove) { self.skipTrash() } }
  mutating func skipTrash() { self.permanent = true }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .transacted(try await connection.filesystem.transact(self, options: options))
  }
}

extension Blocktree_V1_ChangeExtendedAttributeRequest: FileChange, FileTargetCall, OpenFileMessage {
  var sessionOperation: Blocktree_V1_FilesystemOperation.OneOf_Operation { .changeExtendedAttribute(self) }
  var transferByteCount: Int { self.attribute.value.count + 512 }
  var messageByteCount: Int { self.attribute.value.count + 512 }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .info(try await connection.filesystem.changeExtendedAttribute(self, options: options).info)
  }
}

extension Blocktree_V1_SetAttributesRequest: FileChange, FileTargetCall, OpenFileMessage {
  var sessionOperation: Blocktree_V1_FilesystemOperation.OneOf_Operation { .setAttributes(self) }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .info(try await connection.filesystem.setAttributes(self, options: options).info)
  }
}
