// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
package import GRPCProtobuf
internal import SwiftProtobuf

/// A call that refuses unknown fields in its requests: each call for applications that changes state.
///
/// A protobuf decoder skips the fields that it does not know. An older node would then make a change without the
/// condition or option that its caller has set, and report success. The check reads the bytes, so it works before any
/// parser, skips over file content, and allocates nothing for a valid request.
///
/// Unknown values of enums are left to the handlers, which refuse them when they convert the request.
package struct StrictCall: Sendable {
  private static let layouts: RequestLayouts = RequestLayouts(SchemaDescriptors.fileSet, calls: SchemaCall.all)

  /// The calls, as the last lines of their comments define them.
  package static let all: [MethodDescriptor: StrictCall] = Dictionary(
    SchemaCall.all.compactMap { call -> (MethodDescriptor, StrictCall)? in
      guard call.isForApplications, call.changesState, let type = StrictCall.layouts.index(of: call.requestType) else {
        return nil
      }
      return (call.descriptor, StrictCall(type: type, isSession: StrictCall.layouts.hasOperations(type)))
    }, uniquingKeysWith: { first, _ in first })

  /// Returns the check for each request of a call, which gives the error that ends the call. Nil if the call is not
  /// strict, or is a session, whose service must use ``refusedOperations(in:)``.
  package static func check(for method: MethodDescriptor) -> (@Sendable ([UInt8]) -> GoogleRPCStatus?)? {
    guard let call = Self.all[method], !call.isSession else { return nil }
    return { request in StrictCall.layouts.unknownField(in: request, as: call.type) { _ in }?.status }
  }

  private let type: Int
  private let isSession: Bool

  /// Returns the errors for the operations in a request of a session, by their indexes. Operations that only read can
  /// have unknown fields.
  ///
  /// - Throws: `RPCError` for an unknown field outside the operations, which could concern all of them.
  package func refusedOperations(in request: [UInt8]) throws -> [Int: GoogleRPCStatus] {
    var refusals: [Int: GoogleRPCStatus] = [:]
    var index: Int = 0
    let outer: UnknownField? = Self.layouts.unknownField(in: request, as: self.type) { field in
      if let field { refusals[index] = field.status }
      index += 1
    }
    if let outer { throw RPCError(outer.status) }
    return refusals
  }
}

extension UnknownField {
  fileprivate var status: GoogleRPCStatus {
    let text: String =
      self.hasKnownNumber
      ? "The field \(self.number) of \(self.message) has the wrong type. Generate your stubs from Blocktree's schema."
      : "This release of Blocktree does not know the field \(self.number) of \(self.message). Omit it, or upgrade."
    let metadata: [String: String] = ["field": "\(self.message).\(self.number)"]
    return GoogleRPCStatus(
      code: .invalidArgument, message: text,
      details: [.errorInfo(reason: "INVALID_REQUEST", domain: "blocktree", metadata: metadata)])
  }
}
