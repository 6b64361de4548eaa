// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import JSONSyntax
internal import SwiftProtobuf

/// Decodes a request that a user has written as JSON.
enum JSONRequest<Request: SwiftProtobuf.Message> {
  /// - Parameter number: the request's position in its stream, from 1.
  /// - Throws: an error that names the field, or the line and column.
  static func decode(_ text: String, number: Int = 1) throws(CommandFailure) -> Request {
    let bytes = Array(text.utf8.trimmingPrefix("\u{feff}".utf8))
    do { return try Request(jsonUTF8Bytes: bytes) } catch {
      throw CommandFailure((number > 1 ? "request \(number): " : "") + self.explain(error, in: bytes))
    }
  }

  private static func explain(_ error: any Error, in bytes: [UInt8]) -> String {
    let mismatch = "the JSON does not fit \(Request.protoMessageName)"
    if let fault = JSONFault(in: bytes, allowsLastComma: false) { return "\(mismatch): \(fault)" }
    let field = JSONFault.refusedField(in: bytes) { (try? Request(jsonUTF8Bytes: $0)) != nil }
    if case JSONDecodingError.unknownField = error { return "\(Request.protoMessageName) has no field \"\(field)\"" }
    if field.isEmpty { return "\(mismatch): a request is an object, in { and }" }
    let problem =
      switch error as? JSONDecodingError {
      case .malformedString: "must be text in double quotes, in base64 if it stands for bytes"
      case .malformedBool: "must be true or false"
      case .malformedNumber, .numberRange: "must be a number in the range of its field"
      case .unrecognizedEnumValue: "is not a value of its enum"
      case .conflictingOneOf: "cannot be used with an earlier field of its oneof"
      default: "has an invalid value"
      }
    return "\(mismatch): \"\(field)\" \(problem)"
  }
}
