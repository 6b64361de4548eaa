// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// The functions that the command line provides to the server: its texts, so that the page uses the same words, and its
/// operations on trees and domains.
package protocol CommandLineFunctions: Sendable {
  /// A sentence that states the error and its remedy.
  ///
  /// - Parameters:
  ///   - path: the file or directory that the error concerns.
  ///   - isNew: whether the operation was to create it.
  func sentence(for error: any Error, about path: String?, isNew: Bool) -> String
  /// The library's error, if the program has wrapped it into its own.
  func cause(of error: any Error) -> any Error
  /// Sentences about the parts of a restore that failed, or that the user may not expect.
  func notes(on report: RestoreReport) -> [String]
  /// Makes invisible characters visible, so that one text cannot imitate another.
  func escapingInvisibles(_ text: String) -> String
  func size(_ byteCount: UInt64) -> String
  func time(_ time: Timestamp) -> String
  func duration(_ duration: Duration) -> String

  /// Moves a file or directory tree, also to another cluster.
  func move(_ path: String, to newPath: String, replaces: Bool, _ client: Client) async throws
  /// Copies a file or directory tree.
  func copy(_ path: String, to newPath: String, replaces: Bool, _ client: Client) async throws
  /// Copies files from the trash to another cluster.
  func trashCopier(_ client: Client) -> any TrashCopier

  /// Queries the state of all processes. Never fails: the result names the parts that could not be examined.
  func examine(_ client: Client) async -> DomainStatus
  /// Lists the principals with a credential, and their rights.
  func people(_ client: Client) async throws -> DomainPeopleList
}
