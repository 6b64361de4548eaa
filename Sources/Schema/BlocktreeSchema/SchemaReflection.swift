// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import GRPCCore
internal import SwiftProtobuf

/// Answers the questions of gRPC's server reflection about the schema. Both versions have the same messages.
package struct SchemaReflection: Sendable {
  private let index: SchemaIndex
  /// The full names of the server's services, sorted.
  private let services: [String]

  /// - Parameter hosted: the full names of the server's services, without health and reflection.
  package init(hosted: [String]) throws {
    let general = [
      Grpc_Health_V1_Health.descriptor, Grpc_Reflection_V1_ServerReflection.descriptor,
      Grpc_Reflection_V1alpha_ServerReflection.descriptor,
    ]
    self.index = try SchemaIndex(.with { $0.file = SchemaDescriptors.fileSet.file + ErrorDetailDescriptors.files })
    self.services = (hosted + general.map(\.fullyQualifiedService)).sorted()
  }

  package func answer(
    to request: Grpc_Reflection_V1_ServerReflectionRequest
  ) -> Grpc_Reflection_V1_ServerReflectionResponse {
    var response = Grpc_Reflection_V1_ServerReflectionResponse()
    response.validHost = request.host
    response.originalRequest = request
    response.messageResponse = self.result(request.messageRequest)
    return response
  }

  private func result(
    _ request: Grpc_Reflection_V1_ServerReflectionRequest.OneOf_MessageRequest?
  ) -> Grpc_Reflection_V1_ServerReflectionResponse.OneOf_MessageResponse {
    switch request {
    case .fileByFilename(let name): self.files(from: name, "file \(name)")
    case .fileContainingSymbol(let symbol): self.files(from: self.index.file(declaring: symbol), "symbol \(symbol)")
    case .fileContainingExtension(let item):
      self.files(
        from: self.index.file(extending: item.containingType, number: item.extensionNumber),
        "extension \(item.extensionNumber) of \(item.containingType)")
    case .allExtensionNumbersOfType(let type):
      if let numbers = self.index.extensionNumbers(of: type) {
        .allExtensionNumbersResponse(
          .with {
            $0.baseTypeName = type
            $0.extensionNumber = numbers
          })
      } else {
        self.failure(.notFound, "The type \(type) does not exist.")
      }
    case .listServices:
      .listServicesResponse(.with { $0.service = self.services.map { name in .with { $0.name = name } } })
    case nil: self.failure(.invalidArgument, "The request is empty.")
    }
  }

  private func files(
    from name: String?, _ what: String
  ) -> Grpc_Reflection_V1_ServerReflectionResponse.OneOf_MessageResponse {
    guard let name, let files = self.index.files(from: name) else {
      return self.failure(.notFound, "This does not exist: \(what).")
    }
    return .fileDescriptorResponse(.with { $0.fileDescriptorProto = files.map { Data($0) } })
  }

  private func failure(
    _ code: Status.Code, _ message: String
  ) -> Grpc_Reflection_V1_ServerReflectionResponse.OneOf_MessageResponse {
    .errorResponse(
      .with {
        $0.errorCode = Int32(code.rawValue)
        $0.errorMessage = message
      })
  }
}
