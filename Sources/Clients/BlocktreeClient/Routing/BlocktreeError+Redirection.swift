// SPDX-License-Identifier: Apache-2.0

package import Transport

extension Redirection {
  /// Nil for errors that are not redirects.
  ///
  /// - Throws: when the redirect breaks the schema's rules.
  package init?(_ error: BlocktreeError) throws(BlocktreeError) {
    guard error.reason == .redirected else { return nil }
    do { try self.init(error.metadata) } catch { throw .malformedAnswer(error.rawValue) }
  }
}

extension BlocktreeError.Reason {
  /// The processes of another directory serve the path, and nothing was done. The client follows redirects itself, and
  /// throws this only if that fails.
  ///
  /// Metadata: `hop`, the number of the redirect; `from`, the directory of the processes that sent it; `directory`, the
  /// directory that it leads to; and `rule`, the reason why it is invalid. If the rule is `leadsOut`, `directory` is
  /// the directory that a symbolic link leaves, and `target` is the path that the link leads to.
  public static let redirected = BlocktreeError.Reason(rawValue: "REDIRECTED")
  /// The request needs the processes of a directory above, which cannot be reached. Nothing was done. Files further
  /// down still work. Metadata: `directory`.
  public static let parentUnreachable = BlocktreeError.Reason(rawValue: "PARENT_UNREACHABLE")
  /// The credential cannot be removed: it belongs to the last process of a directory with its own cluster. Metadata:
  /// `directory`.
  public static let delegated = BlocktreeError.Reason(rawValue: "DELEGATED")
  /// The cluster serves another generation.
  public static let wrongGeneration = BlocktreeError.Reason(rawValue: "WRONG_GENERATION")
}
