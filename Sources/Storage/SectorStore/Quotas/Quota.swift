// SPDX-License-Identifier: Apache-2.0

internal import Crypto
internal import Support

/// The inodes that a limit covers.
package enum QuotaScope: Hashable, Sendable {
  /// Everything in the store.
  case store
  /// Everything below a directory, at any depth.
  case directory(UInt64)
  /// Everything that belongs to the owner with this path.
  case owner([UInt8])
}

/// A limit on space, and the space in use.
///
/// Each member of a cluster counts the space in use while it applies entries of the log. An entry that would exceed a
/// limit has no effect. All members must come to the same result, so the rules for counting are part of the format, and
/// must not change without a new ``StoreVersion``.
package struct Quota: Hashable, Sendable {
  package let scope: QuotaScope
  /// The path of the directory when the limit was set, or the path of the owner. At most 4,096 bytes.
  package let path: [UInt8]
  /// In bytes.
  package var limit: UInt64
  /// Bytes in use by the inodes that were counted.
  package internal(set) var used: UInt64
  /// Inodes up to this number were counted. After a limit was set, existing inodes are counted in steps.
  package internal(set) var countedThrough: UInt64
  /// The key of the fact that stores this quota.
  let factKey: String

  /// Whether all inodes were counted. The limit applies from then on.
  package var isCounted: Bool { self.countedThrough == .max }

  /// The most limits of one cluster.
  package static let countMax = 1_024

  /// A new limit, before anything was counted.
  package init(_ scope: QuotaScope, path: [UInt8], limit: UInt64) {
    self.init(scope, path: path, limit: limit, used: 0, countedThrough: 0)
  }

  package init(_ scope: QuotaScope, path: [UInt8], limit: UInt64, used: UInt64, countedThrough: UInt64) {
    self.scope = scope
    self.path = path
    self.limit = limit
    self.used = used
    self.countedThrough = countedThrough
    self.factKey =
      switch scope {
      case .store: Self.factPrefix + "store"
      case .directory(let inode): Self.factPrefix + "directory." + String(inode, radix: 16)
      // The path may be too long for a key.
      case .owner(let path): Self.factPrefix + "owner." + Hex.text(Array(SHA256.hash(data: path)))
      }
  }

  // MARK: Encoding

  static let factPrefix = "quota."
  private static let version: UInt8 = 1

  /// The value of the fact.
  var bytes: [UInt8] {
    var writer = ByteWriter()
    writer.append(Self.version)
    switch self.scope {
    case .store: writer.append(UInt8(0))
    case .directory(let inode):
      writer.append(UInt8(1))
      writer.append(inode)
    case .owner: writer.append(UInt8(2))
    }
    writer.append(self.limit)
    writer.append(self.used)
    writer.append(self.countedThrough)
    writer.append(raw: self.path)
    return writer.bytes
  }

  /// Nil if the bytes are not a valid encoding.
  init?(bytes: some Collection<UInt8>) {
    var reader = ByteReader(Array(bytes))
    do throws(ByteReader.Malformed) {
      guard try reader.read(UInt8.self) == Self.version else { return nil }
      let kind: UInt8 = try reader.read()
      let inode: UInt64 = try kind == 1 ? reader.read() : 0
      let (limit, used, countedThrough): (UInt64, UInt64, UInt64) = (
        try reader.read(), try reader.read(), try reader.read()
      )
      let path = try reader.readRaw(reader.remaining)
      let scope: QuotaScope
      switch kind {
      case 0: scope = .store
      case 1: scope = .directory(inode)
      case 2: scope = .owner(path)
      default: return nil
      }
      self.init(scope, path: path, limit: limit, used: used, countedThrough: countedThrough)
    } catch {
      return nil
    }
  }
}

/// A command that changes limits. A log entry contains it as a fact. Each member executes the command, and does not
/// store this fact.
package enum QuotaCommand: Hashable, Sendable {
  /// Sets a limit. If the scope already has one, the space in use need not be counted again.
  case set(Quota)
  case remove(QuotaScope)
  /// Counts existing inodes for the limits that have counted all inodes up to `after`.
  ///
  /// - Parameters:
  ///   - through: the last inode to count.
  ///   - isLast: whether no inode has a higher number.
  case count(after: UInt64, through: UInt64, isLast: Bool)

  /// The most inode numbers that one `count` covers. More would delay other changes.
  package static let inodesPerCountCommandMax: UInt64 = 256

  static let factKey = "quota-command"

  package var fact: Change.Fact {
    var writer = ByteWriter()
    switch self {
    case .set(let quota):
      writer.append(UInt8(1))
      writer.append(raw: quota.bytes)
    case .remove(let scope):
      writer.append(UInt8(2))
      let path: [UInt8] = if case .owner(let path) = scope { path } else { [] }
      writer.append(raw: Quota(scope, path: path, limit: 0).bytes)
    case .count(let first, let last, let isLast):
      writer.append(UInt8(3))
      writer.append(first)
      writer.append(last)
      writer.append(UInt8(isLast ? 1 : 0))
    }
    return .init(key: Self.factKey, value: writer.bytes)
  }

  /// Nil if the bytes are not a valid encoding.
  init?(bytes: [UInt8]) {
    var reader = ByteReader(bytes)
    do throws(ByteReader.Malformed) {
      switch try reader.read(UInt8.self) {
      case 1:
        guard let quota = Quota(bytes: bytes.dropFirst()) else { return nil }
        self = .set(quota)
      case 2:
        guard let quota = Quota(bytes: bytes.dropFirst()) else { return nil }
        self = .remove(quota.scope)
      case 3:
        let (first, last): (UInt64, UInt64) = (try reader.read(), try reader.read())
        let flag: UInt8 = try reader.read()
        guard reader.isAtEnd, last > first, last - first <= Self.inodesPerCountCommandMax, last < .max, flag <= 1 else {
          return nil
        }
        self = .count(after: first, through: last, isLast: flag == 1)
      default: return nil
      }
    } catch {
      return nil
    }
  }
}
