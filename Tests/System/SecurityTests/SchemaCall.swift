// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import DaemonClusters
import Foundation
import GRPCCore
import SwiftProtobuf

/// A call of the schema.
struct SchemaCall: Sendable {
  /// `service/method`, in full.
  let name: String
  let service: String
  let method: String
  /// The full name of the request.
  let request: String
  /// Whether it has one request and one answer.
  let isUnary: Bool
  /// Whether requests are streamed.
  let takesStream: Bool

  var descriptor: MethodDescriptor { MethodDescriptor(fullyQualifiedService: self.service, method: self.method) }

  /// Whether clients repeat the call at the leader after a redirect.
  var isRepeatable: Bool { !self.takesStream || self.method == "HoldLeases" }

  /// Whether each member of a cluster performs it, so that callers are not redirected to the leader.
  var isForAnyMember: Bool {
    self.service == Blocktree_V1_FilesystemService.descriptor.fullyQualifiedService
      && !["Drain", "HoldLeases", "ListTasks", "Session"].contains(self.method)
  }

  /// All calls that nodes serve, including those that every gRPC server has.
  static let all: [SchemaCall] = SchemaDescriptors.fileSet.file.flatMap { file in
    file.service.filter { $0.name != "LockService" }.flatMap { service in
      service.method.map { method in
        let name = "\(file.package).\(service.name)"
        return SchemaCall(
          name: "\(name)/\(method.name)", service: name, method: method.name,
          request: String(method.inputType.dropFirst()),
          isUnary: !method.clientStreaming && !method.serverStreaming, takesStream: method.clientStreaming)
      }
    }
  }

  static func named(_ name: String) -> SchemaCall? { self.all.first { $0.name == name } }
}

/// An operation in a session stream of a service. It does the same as the call with the same request.
struct SchemaOperation: Sendable {
  /// The service whose `Session` takes it.
  let service: String
  /// The full name of the request.
  let request: String
  /// The number of the request's field in the message of operations.
  let field: Int32

  /// The messages that hold one operation, by the service whose sessions take them.
  private static let messages = [
    "blocktree.v1.FilesystemService": "FilesystemOperation", "blocktree.v1.SectorService": "SectorOperation",
  ]

  static let all: [SchemaOperation] = Self.messages.flatMap { service, name in
    SchemaDescriptors.fileSet.file.flatMap(\.messageType).filter { $0.name == name }.flatMap(\.field)
      .filter(\.hasOneofIndex).map {
        SchemaOperation(service: service, request: String($0.typeName.dropFirst()), field: $0.number)
      }
  }

  static func of(_ call: SchemaCall) -> SchemaOperation? {
    self.all.first { $0.service == call.service && $0.request == call.request }
  }

  /// Wraps a request in an operation.
  func bytes(around request: Data) -> Data {
    // Field 1 holds the operation's number. The request is in a field of its own.
    var bytes = Data([0x08, 0x01])
    for var number in [UInt64(self.field) << 3 | 2, UInt64(request.count)] {
      while number > 0x7f {
        bytes.append(UInt8(number & 0x7f) | 0x80)
        number >>= 7
      }
      bytes.append(UInt8(number))
    }
    return bytes + request
  }
}
