// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
package import HTTPTypes

extension HTTPResponse.Status {
  /// The status for an error. File managers and scripts use it, because they do not read the error message.
  package init(_ error: any Error) {
    guard let error = error as? BlocktreeError else {
      self =
        switch error {
        case is RequestContent.TooLong: .contentTooLarge
        case is RequestContent.Incomplete: .badRequest
        case TrashError.hidden, is TreeRemoval.DelegatedDirectory: .forbidden
        case is CommandFailure, is TrashError: .conflict
        default: .internalServerError
        }
      return
    }
    self =
      switch error.reason {
      case .notFound: .notFound
      case .permissionDenied, .credentialRefused, .noKey, .moreReaders, .delegated: .forbidden
      case .wrongType where error.concernsCredential: .forbidden
      case .locked: Self.locked
      case .fileChanged: .preconditionFailed
      // Programs repeat a request after this status, but not after a conflict.
      case .busy: .serviceUnavailable
      // A retry does not help against a quota, or any other fixed limit.
      case .noSpace, .limitReached: Self.insufficientStorage
      case .alreadyExists, .notDirectory, .isDirectory, .notEmpty, .loop, .crossGeneration, .wrongType: .conflict
      case .tooLarge: .contentTooLarge
      default: Self(error.code)
      }
  }

  private init(_ code: BlocktreeError.Code) {
    self =
      switch code {
      case .invalidArgument, .outOfRange: .badRequest
      case .notFound: .notFound
      case .permissionDenied, .unauthenticated: .forbidden
      case .alreadyExists, .failedPrecondition, .aborted: .conflict
      case .resourceExhausted, .unavailable: .serviceUnavailable
      case .deadlineExceeded: .gatewayTimeout
      case .unimplemented: .notImplemented
      default: .internalServerError
      }
  }

  // RFC 4918, 11.
  static let multiStatus = Self(code: 207, reasonPhrase: "Multi-Status")
  static let locked = Self(code: 423, reasonPhrase: "Locked")
  static let failedDependency = Self(code: 424, reasonPhrase: "Failed Dependency")
  static let insufficientStorage = Self(code: 507, reasonPhrase: "Insufficient Storage")
}
