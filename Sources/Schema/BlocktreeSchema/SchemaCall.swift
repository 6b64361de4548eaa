// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
internal import SwiftProtobuf

/// A call of the schema, with the facts in the last line of its comment: see `CONTRIBUTING.md`.
package struct SchemaCall: Sendable {
  /// In the order of the schema, with the standard gRPC calls of every node.
  package static let all: [SchemaCall] = SchemaDescriptors.fileSet.file.flatMap { file in
    // Each node needs this list at its start, so skip the comments outside the services, which are in field 6.
    var services: Google_Protobuf_FileDescriptorProto = file
    services.sourceCodeInfo.location.removeAll { $0.path.first != 6 }
    let comments: SourceComments = SourceComments([services])
    return file.service.flatMap { service in
      service.method.map { SchemaCall($0, of: "\(file.package).\(service.name)", comments) }
    }
  }

  package let descriptor: MethodDescriptor
  /// The full name of the request's message, with a leading dot.
  let requestType: String
  let isForApplications: Bool
  package let changesState: Bool
  /// How the local endpoint serves the call; nil if it does not.
  package let endpointRoute: String?

  private init(_ method: Google_Protobuf_MethodDescriptorProto, of service: String, _ comments: SourceComments) {
    let type: MethodDescriptor.RPCType =
      switch (method.clientStreaming, method.serverStreaming) {
      case (false, false): .unary
      case (false, true): .serverStreaming
      case (true, false): .clientStreaming
      case (true, true): .bidirectionalStreaming
      }
    self.descriptor = MethodDescriptor(
      service: ServiceDescriptor(fullyQualifiedService: service), method: method.name, type: type)
    let line: String = comments.lines["\(service)/\(method.name)"]?.last ?? ""
    self.requestType = method.inputType
    self.isForApplications = line.hasPrefix("For applications;")
    self.changesState = service.hasPrefix("blocktree.") && !line.contains("; only reads.")
    self.endpointRoute = line.split(separator: " Local endpoint: ").dropFirst().first.map { String($0.dropLast()) }
  }

  /// Finds a call by its full name, which may have a leading slash, as in URLs.
  package static func named(_ name: String) -> SchemaCall? {
    self.all.first { $0.descriptor.fullyQualifiedMethod == name.trimmingPrefix("/") }
  }
}
