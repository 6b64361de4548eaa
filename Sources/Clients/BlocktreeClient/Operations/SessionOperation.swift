// SPDX-License-Identifier: Apache-2.0

package import GRPCCore
package import SwiftProtobuf
internal import Transport

/// An operation of a session: how to write its messages and read its answers. ``exchange(_:over:answered:)`` performs
/// such operations.
package protocol SessionOperation: Sendable {
  associatedtype Outcome: Sendable
  /// The request message of the session's method.
  associatedtype Request: SwiftProtobuf.Message
  associatedtype Response: SwiftProtobuf.Message

  static var method: MethodDescriptor { get }

  static func batchRequest(_ operations: [(id: UInt64, operation: Self)]) -> Request

  /// - Throws: ``BlocktreeError`` for an invalid message.
  static func results(_ response: Response) throws -> [(id: UInt64, outcome: Outcome)]

  /// The error in an outcome, if it is a failure.
  static func failure(_ outcome: Outcome) -> BlocktreeError?
}
