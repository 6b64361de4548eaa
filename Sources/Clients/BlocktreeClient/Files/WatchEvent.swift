// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Support
internal import SwiftProtobuf

/// A change of a file or directory.
public struct WatchEvent: Hashable, Sendable {
  /// The kind of a change. Programs must expect kinds that they do not know, and read everything again then.
  public struct Kind: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
    public let rawValue: String

    public init(rawValue: String) { self.rawValue = rawValue }

    /// The name was added. A recursive watch also reports all names in a new directory.
    public static let created = Kind(rawValue: "created")
    /// The content of a file was written or replaced.
    public static let changed = Kind(rawValue: "changed")
    /// Permissions, times or other attributes were set.
    public static let attributes = Kind(rawValue: "attributes")
    /// The name was removed, or the file was put into the trash. With a directory, everything below it is gone.
    public static let removed = Kind(rawValue: "removed")
    /// The file has another name in the watched directory, and may have replaced another file; see ``formerPath``.
    public static let renamed = Kind(rawValue: "renamed")
    /// After a lost connection, it is unknown which names were removed from this directory or renamed. List it again,
    /// with all directories in it.
    public static let names = Kind(rawValue: "names")
    /// It is unknown what has changed since the last position, or the path leads to another directory. Read
    /// everything again.
    public static let lost = Kind(rawValue: "lost")
    /// Changes in this directory are not reported, because other processes serve it. Watch its path as well.
    public static let unwatched = Kind(rawValue: "unwatched")

    /// The name of the kind, as `btrpc watch` prints it.
    public var description: String { self.rawValue }
  }

  public let kind: Kind
  /// The path. It begins with the watched path.
  public let path: String
  /// The path before, if ``kind`` is ``Kind/renamed``.
  public let formerPath: String?
  public let id: FileID
  public let type: FileType
  /// The version of the file after the change, if it is known.
  public let version: UInt64?

  public init(
    _ kind: Kind, path: String, formerPath: String? = nil, id: FileID, type: FileType, version: UInt64? = nil
  ) {
    self.kind = kind
    self.path = path
    self.formerPath = formerPath
    self.id = id
    self.type = type
    self.version = version
  }
}

/// The position of the last reported changes. A watch can continue there at each process that serves the path.
public struct WatchPosition: Hashable, Sendable, CustomStringConvertible {
  public let bytes: [UInt8]

  public init(bytes: [UInt8]) { self.bytes = bytes }

  /// Reads a ``description``; nil for anything else.
  public init?(_ text: String) {
    let digits = text.utf8.map { Character(Unicode.Scalar($0)).hexDigitValue }
    guard !digits.isEmpty, digits.count % 2 == 0, digits.count <= 128 else { return nil }
    var bytes: [UInt8] = []
    for index in stride(from: 0, to: digits.count, by: 2) {
      guard let high = digits[index], let low = digits[index + 1] else { return nil }
      bytes.append(UInt8(high << 4 | low))
    }
    self.bytes = bytes
  }

  /// Hexadecimal digits.
  public var description: String { Hex.text(self.bytes) }
}

/// Changes that were reported together.
public struct WatchEvents: Hashable, Sendable {
  /// The changes. Empty at the beginning, and if only the position has advanced.
  public let events: [WatchEvent]
  /// All changes until this position were reported.
  public let position: WatchPosition
}

extension WatchEvents {
  init(_ message: Blocktree_V1_WatchResponse) throws(BlocktreeError) {
    guard !message.position.isEmpty else { throw .malformedAnswer("position") }
    self.position = WatchPosition(bytes: Array(message.position))
    self.events = try message.events.map { event throws(BlocktreeError) in try WatchEvent(event) }
  }
}

extension WatchEvent {
  fileprivate init(_ message: Blocktree_V1_WatchEvent) throws(BlocktreeError) {
    guard !message.path.isEmpty else { throw .malformedAnswer("path") }
    try self.init(
      Kind(message.kind), path: message.path, formerPath: message.formerPath.isEmpty ? nil : message.formerPath,
      id: FileID(message.fileID), type: FileType(message.type), version: message.version == 0 ? nil : message.version)
  }
}

extension WatchEvent.Kind {
  fileprivate init(_ message: Blocktree_V1_WatchEventKind) {
    switch message {
    case .created: self = .created
    case .changed: self = .changed
    case .attributesChanged: self = .attributes
    case .removed: self = .removed
    case .renamed: self = .renamed
    case .namesChanged: self = .names
    case .unwatched: self = .unwatched
    // This release does not know the kinds of later ones, so the program must read everything again.
    case .changesLost, .unspecified, .UNRECOGNIZED: self = .lost
    }
  }
}
