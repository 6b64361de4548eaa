// SPDX-License-Identifier: Apache-2.0

/// The release of this library.
public enum Release {
  /// Semantic version, shared by all programs and libraries of a release.
  public static let version = "2.0.0"

  /// The release as programs report it: the version, and in packaged programs also `+` and the commit.
  package static let name: String = {
    let commit = Release.commitStamp().drop { $0 != "=" }.dropFirst()
    return commit.allSatisfy(\.isHexDigit) ? "\(Release.version)+\(commit)" : Release.version
  }()

  /// `scripts/package` overwrites the dashes in its copies of the programs, so that no build depends on the commit.
  @inline(never)
  private static func commitStamp() -> String { "blocktree-commit=------------" }
}
