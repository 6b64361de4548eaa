// SPDX-License-Identifier: Apache-2.0

/// The name of a service that a process hosts. The four system services are defined here. Programs may define their
/// own, and processes preserve names that they do not know.
package struct Service: Hashable, Comparable, Sendable, CustomStringConvertible {
  package static let sector = Service(known: "sector")
  package static let filesystem = Service(known: "filesystem")
  package static let discovery = Service(known: "discovery")
  package static let relay = Service(known: "relay")

  /// In tables of routes, a key that stands for the processes that answer queries about a directory. It is not a valid
  /// service name, so no real service has it.
  package static let queryRouteKey = Service(known: "(queries)")

  /// The services that are part of Blocktree. A process need not host all of them.
  package static let all: [Service] = [.sector, .filesystem, .discovery, .relay]

  package static let byteCountMax = 64
  /// Maximum number of services of one process.
  package static let countMax = 64

  package let name: String

  /// Takes 1 to 64 of the characters a to z, 0 to 9, `-`, `.`, `_`, beginning with a letter.
  package init(_ name: String) throws(TrustError) {
    guard name.utf8.count <= Self.byteCountMax else { throw .tooLong }
    guard let first = name.utf8.first, Self.isLetter(first), name.utf8.allSatisfy(Self.isAllowed)
    else { throw .malformed }
    self.name = name
  }

  private init(known name: String) {
    self.name = name
  }

  package var description: String { self.name }

  package static func < (left: Self, right: Self) -> Bool {
    left.name.utf8.lexicographicallyPrecedes(right.name.utf8)
  }

  private static func isLetter(_ byte: UInt8) -> Bool {
    (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte)
  }

  private static func isAllowed(_ byte: UInt8) -> Bool {
    self.isLetter(byte) || (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte)
      || [UInt8(ascii: "-"), UInt8(ascii: "."), UInt8(ascii: "_")].contains(byte)
  }
}
