// SPDX-License-Identifier: Apache-2.0

/// Identifies a sector cluster and the sectors that it stores. Assigned once, never reused; the root cluster's is 1.
package struct Generation: Hashable, Sendable, Comparable, CustomStringConvertible, ExpressibleByIntegerLiteral {
  package let rawValue: UInt64

  package init(_ rawValue: UInt64) { self.rawValue = rawValue }
  package init(integerLiteral value: UInt64) { self.rawValue = value }

  /// The generation of the root cluster.
  package static let root: Generation = 1

  package var description: String { "\(self.rawValue)" }
  package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}

/// An inode's number within its generation, from 1. Never reused.
package struct InodeNumber: Hashable, Sendable, Comparable, CustomStringConvertible, ExpressibleByIntegerLiteral {
  package let rawValue: UInt64

  package init(_ rawValue: UInt64) { self.rawValue = rawValue }
  package init(integerLiteral value: UInt64) { self.rawValue = value }

  /// The superblock, which has no name in any directory.
  package static let superblock: InodeNumber = 1
  /// The root directory; in generation 1 only.
  package static let domainRoot: InodeNumber = 2

  package var description: String { "\(self.rawValue)" }
  package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}

/// Identifies an inode of the domain permanently.
package struct FileID: Hashable, Sendable, Comparable, CustomStringConvertible {
  package let generation: Generation
  package let inode: InodeNumber

  package init(generation: Generation, inode: InodeNumber) {
    self.generation = generation
    self.inode = inode
  }

  /// The root directory of the domain.
  package static let rootDirectory = FileID(generation: .root, inode: .domainRoot)

  /// "generation:inode", as shown in logs and error details.
  package var description: String { "\(self.generation):\(self.inode)" }

  /// Parses a `description`; returns nil for any other text.
  package init?(text: String) {
    let parts = text.split(separator: ":", omittingEmptySubsequences: false)
    guard parts.count == 2, let generation = UInt64(parts[0]), let inode = UInt64(parts[1]), generation > 0, inode > 0
    else { return nil }
    self.init(generation: Generation(generation), inode: InodeNumber(inode))
  }

  package static func < (left: Self, right: Self) -> Bool {
    (left.generation, left.inode) < (right.generation, right.inode)
  }
}

/// The version of an inode's record: 1 when the inode is created, and one more with each commit that changes it. 0
/// stands for an inode that does not exist.
package struct Version: Hashable, Sendable, Comparable, CustomStringConvertible, ExpressibleByIntegerLiteral {
  package let rawValue: UInt64

  package init(_ rawValue: UInt64) { self.rawValue = rawValue }
  package init(integerLiteral value: UInt64) { self.rawValue = value }

  /// The version of an inode that does not exist.
  package static let absent: Version = 0

  /// The version after the next commit.
  package var next: Version { Version(self.rawValue + 1) }

  package var description: String { "\(self.rawValue)" }
  package static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}
