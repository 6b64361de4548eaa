// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport

/// A message to the process that has a file open, or opens it. Only that process can answer it.
protocol OpenFileMessage: FileMessage {
  /// This message as an operation of the stream that all messages to the process share.
  var sessionOperation: Blocktree_V1_FilesystemOperation.OneOf_Operation { get }
  /// Size of the data that are sent or requested, which need memory.
  var transferByteCount: Int { get }
  /// Approximate size of the message itself.
  var messageByteCount: Int { get }
}

extension OpenFileMessage {
  var transferByteCount: Int { 512 }
  var messageByteCount: Int { 256 }
}

extension Blocktree_V1_OpenFileRequest: OpenFileMessage, KnownFileMessage {
  var sessionOperation: Blocktree_V1_FilesystemOperation.OneOf_Operation { .openFile(self) }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .opened(try await connection.filesystem.openFile(self, options: options))
  }
}

extension Blocktree_V1_KeepFilesRequest: OpenFileMessage {
  var sessionOperation: Blocktree_V1_FilesystemOperation.OneOf_Operation { .keepFiles(self) }
  var transferByteCount: Int { 512 + 128 * self.openFiles.count }
  var messageByteCount: Int { self.transferByteCount }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .kept(try await connection.filesystem.keepFiles(self, options: options))
  }
}

extension Blocktree_V1_LockFileRequest: OpenFileMessage {
  var sessionOperation: Blocktree_V1_FilesystemOperation.OneOf_Operation { .lockFile(self) }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .locked(try await connection.filesystem.lockFile(self, options: options))
  }
}

extension Blocktree_V1_FindFileLockRequest: OpenFileMessage {
  var sessionOperation: Blocktree_V1_FilesystemOperation.OneOf_Operation { .findFileLock(self) }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .foundLock(try await connection.filesystem.findFileLock(self, options: options))
  }
}

extension Blocktree_V1_CloseFilesRequest: OpenFileMessage {
  var sessionOperation: Blocktree_V1_FilesystemOperation.OneOf_Operation { .closeFiles(self) }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    .closed(try await connection.filesystem.closeFiles(self, options: options))
  }
}

/// A write to an open file, in one atomic step.
struct OpenFileWrite: OpenFileMessage {
  let request: Blocktree_V1_WriteRequest

  var sessionOperation: Blocktree_V1_FilesystemOperation.OneOf_Operation { .write(self.request) }
  var transferByteCount: Int { self.request.transferByteCount }
  var messageByteCount: Int { self.request.messageByteCount }

  func send(over connection: NodeConnection, _ options: CallOptions) async throws -> Outcome {
    // Only a write with an operation id is atomic if it is sent in several messages.
    guard self.request.header.hasOperation else {
      return try await connection.performInSeparateStream(self.sessionOperation, options)
    }
    let request = self.request
    let response = try await connection.filesystem.write(options: options) { stream in
      var rest = request.data[...]
      var message = Blocktree_V1_WriteRequest()
      message.header = request.header
      message.header.stepByteCount = UInt32(clamping: request.data.count)
      repeat {
        message.data = rest.prefix(FileWriter.messageByteCount)
        rest = rest.dropFirst(FileWriter.messageByteCount)
        try await stream.write(message)
        message = Blocktree_V1_WriteRequest()
      } while !rest.isEmpty
    }
    return .info(response.info)
  }
}
