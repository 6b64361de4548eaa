// SPDX-License-Identifier: Apache-2.0

/// Identifies a file of the domain independent of its paths. Only a restore or recovery can reuse an id.
public struct FileID: Hashable, Comparable, Sendable, CustomStringConvertible {
  /// The sector cluster that stores the file. The root cluster's is 1.
  public let generation: UInt64
  /// The number within the generation, from 1.
  public let inode: UInt64

  public init(generation: UInt64, inode: UInt64) {
    self.generation = generation
    self.inode = inode
  }

  /// Reads `generation:inode`; nil for anything else.
  public init?(_ text: String) {
    let parts = text.split(separator: ":", omittingEmptySubsequences: false)
    guard parts.count == 2, let generation = UInt64(parts[0]), let inode = UInt64(parts[1]), generation > 0, inode > 0
    else { return nil }
    self.init(generation: generation, inode: inode)
  }

  /// `generation:inode`.
  public var description: String { "\(self.generation):\(self.inode)" }

  public static func < (left: Self, right: Self) -> Bool {
    (left.generation, left.inode) < (right.generation, right.inode)
  }
}

/// The type of a file. Programs must expect types that they do not know.
public struct FileType: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
  public let rawValue: Int

  public init(rawValue: Int) {
    self.rawValue = rawValue
  }

  /// A sequence of bytes.
  public static let file = FileType(rawValue: 1)
  public static let directory = FileType(rawValue: 2)
  public static let symbolicLink = FileType(rawValue: 3)
  /// The signed file that defines a process or user.
  public static let credential = FileType(rawValue: 4)
  /// Inode 1 of each generation, which is in no directory.
  public static let superblock = FileType(rawValue: 5)

  /// `file`, `directory`, `symbolic-link`, `credential`, `superblock`, or `type-` and a number.
  public var description: String {
    switch self {
    case .file: "file"
    case .directory: "directory"
    case .symbolicLink: "symbolic-link"
    case .credential: "credential"
    case .superblock: "superblock"
    default: "type-\(self.rawValue)"
    }
  }
}

/// The twelve mode bits: set-user-id, set-group-id, sticky, then rwx for owner, group and others.
public struct FileMode: RawRepresentable, Hashable, Sendable, CustomStringConvertible, ExpressibleByIntegerLiteral {
  public let rawValue: UInt16

  /// Ignores bits above the twelve.
  public init(rawValue: UInt16) {
    self.rawValue = rawValue & 0o7777
  }

  public init(integerLiteral value: UInt16) {
    self.init(rawValue: value)
  }

  /// Four octal digits: `0644`.
  public var description: String {
    let digits = String(self.rawValue, radix: 8)
    return String(repeating: "0", count: 4 - digits.count) + digits
  }
}

/// Permissions of one principal or group, in addition to those of owner, group and others.
public struct AccessEntry: Hashable, Sendable {
  /// The path of a principal's credential, or of the directory that is the group.
  public var path: String
  /// Whether the entry is for all principals below `path`.
  public var isGroup: Bool
  /// 4 read, 2 write, 1 execute.
  public var permission: UInt8

  public init(path: String, isGroup: Bool, permission: UInt8) {
    self.path = path
    self.isGroup = isGroup
    self.permission = permission & 7
  }
}

/// A description of one version of a file.
public struct FileInfo: Hashable, Sendable {
  public var id: FileID
  public var type: FileType
  /// Size in bytes; for a directory, the size of its entries.
  public var size: UInt64
  /// Increases by one with each change of the content, the attributes or the names. Can repeat after a restore.
  public var version: UInt64
  /// An opaque text that stands for this content of this file forever, also after a restore or recovery. Each write
  /// changes it; attributes and renames do not. Nil if the description was stored without a token.
  public var contentToken: String?
  /// Number of names (hard links).
  public var linkCount: UInt32
  public var mode: FileMode
  /// The path of the owner's credential.
  public var owner: String
  /// The path of the group's directory.
  public var group: String
  /// Permissions beyond owner, group and mode.
  public var access: [AccessEntry]
  /// When the content last changed, or the time that a program has set since then.
  public var modified: Timestamp
  /// When attributes, links or content last changed.
  public var changed: Timestamp
  /// When the content was last read, as set by a program; otherwise the same as ``modified``.
  public var accessed: Timestamp
  public var created: Timestamp
  /// Bytes that the sectors of the file take, including holes.
  public var storedByteCount: UInt64
  /// Bytes of ``storedByteCount`` that are holes and take no space. Also 0 if the process does not know of any.
  public var holeByteCount: UInt64 = 0
  /// For a directory with its own cluster: the generation of files created in it.
  public var servedByGeneration: UInt64?
  /// Whether this comes from a cached copy that may be old: the parent directory's processes could not be reached.
  public var isStale: Bool
  /// The epoch, from 1, of the key that encrypts new sectors; nil if the file is not encrypted.
  public var keyEpoch: UInt32?
  /// The paths of the principals that have a readcap for this file itself.
  public var readcaps: [String]
  /// Whether the key is stored in no directory, only in readcaps.
  public var isCutOff: Bool
  /// Whether the file exists only while its holder lives; see ``Client/withHeldFile(_:content:patience:_:)``.
  public var isHeld: Bool = false
  /// For a shared folder: its people. Nil for the files and directories in it.
  public var share: FolderShare?
  /// At or below a shared folder: the caller's permission, which applies instead of the mode. Nil in answers about new
  /// names.
  package var sharePermission: UInt8?
  /// Unix owner, group and mode that a machine has stored for the file, if any.
  public var unix: UnixAttributes?
  /// For a directory: the number of its subdirectories; nil if the process does not know it.
  public var directoryCount: UInt32?
  /// For a directory: the trash rule for files removed from it, if its owner has set one.
  public var trash: TrashRule?
  /// Whether the file has extended attributes; nil if that is unknown. Only `stat` and listings tell, and only if the
  /// caller may read the file. Comparisons ignore this value, so that all descriptions of a version are equal.
  public var hasExtendedAttributes: Bool? {
    get { self.attributesHint.value }
    set { self.attributesHint.value = newValue }
  }
  private var attributesHint: Hint = Hint()

  private struct Hint: Hashable, Sendable {
    var value: Bool?

    static func == (_: Hint, _: Hint) -> Bool { true }
    func hash(into hasher: inout Hasher) {}
  }

  public init(
    id: FileID, type: FileType, size: UInt64, version: UInt64, linkCount: UInt32, mode: FileMode, owner: String,
    group: String, access: [AccessEntry], modified: Timestamp, changed: Timestamp, accessed: Timestamp,
    created: Timestamp, storedByteCount: UInt64, servedByGeneration: UInt64? = nil, isStale: Bool = false,
    keyEpoch: UInt32? = nil, readcaps: [String] = [], isCutOff: Bool = false, unix: UnixAttributes? = nil,
    trash: TrashRule? = nil
  ) {
    self.id = id
    self.type = type
    self.size = size
    self.version = version
    self.linkCount = linkCount
    self.mode = mode
    self.owner = owner
    self.group = group
    self.access = access
    self.modified = modified
    self.changed = changed
    self.accessed = accessed
    self.created = created
    self.storedByteCount = storedByteCount
    self.servedByGeneration = servedByGeneration
    self.isStale = isStale
    self.keyEpoch = keyEpoch
    self.readcaps = readcaps
    self.isCutOff = isCutOff
    self.unix = unix
    self.trash = trash
  }

  /// Whether both describe the same version of the same file, even if the domain was restored in between.
  public func isSameVersion(as other: FileInfo) -> Bool {
    guard self.id == other.id, self.version == other.version else { return false }
    if let token = self.contentToken, let otherToken = other.contentToken { return token == otherToken }
    // A process sets this time from its own clock, in nanoseconds.
    return self.changed == other.changed
  }
}

/// The description of a listed file, or the reason why it is missing. The file exists in each case.
public enum ListedInfo: Hashable, Sendable {
  case known(FileInfo)
  /// The caller may not see the description.
  case withheld
  /// The file is damaged. `stat` reports the details.
  case damaged
  /// The file could not be read, usually because its cluster cannot be reached; `stat` reports the cause. Also for
  /// descriptions that were not requested.
  case unavailable
}

/// A name in a directory.
public struct DirectoryEntry: Hashable, Sendable {
  public var name: String
  public var id: FileID
  public var type: FileType
  /// The description, if it was requested and the caller may see it. Also nil if the file is damaged, or if the
  /// processes that store it cannot be reached. ``listedInfo`` tells these cases apart.
  public var info: FileInfo?
  /// Whether the description is missing because the file is damaged. `stat` reports the details.
  public var isDamaged: Bool
  /// Details of an item in the trash; nil for all other entries.
  public var trash: TrashItem?
  package var isWithheld: Bool = false

  /// The description, or the reason why it is missing.
  public var listedInfo: ListedInfo {
    if let info { return .known(info) }
    return self.isDamaged ? .damaged : self.isWithheld ? .withheld : .unavailable
  }

  public init(
    name: String, id: FileID, type: FileType, info: FileInfo? = nil, isDamaged: Bool = false, trash: TrashItem? = nil
  ) {
    self.name = name
    self.id = id
    self.type = type
    self.info = info
    self.isDamaged = isDamaged
    self.trash = trash
  }
}

/// Used and free space.
public struct FilesystemStatus: Hashable, Sendable {
  /// Capacity in bytes.
  public var totalByteCount: UInt64
  public var usedByteCount: UInt64
  public var freeByteCount: UInt64
  /// Number of inodes in use.
  public var inodeCount: UInt64
  /// Number of inodes that can still be created; 0 if the process does not say.
  public var freeInodeCount: UInt64
  public var sectorSize: Int
  public var generation: UInt64
  /// Bytes that emptying the trash would free, as of the last count; 0 if the process does not know.
  public var trashByteCount: UInt64 = 0
  /// Number of items in the trash, as of the last count.
  public var trashItemCount: UInt64 = 0
  /// The limits on space that cover the path or the caller, innermost directory first.
  public var limits: [SpaceLimit] = []
  /// Whether the node could not get the limits from the cluster that stores the path. ``limits`` is then empty, but a
  /// write can still exceed a limit.
  public var areLimitsUnknown: Bool = false
  /// Number of items in the cluster's trash that were deleted early to make room. The count returns to 0 after seven
  /// days without such a deletion.
  public var earlyDeletedItemCount: UInt64 = 0
  /// The time of the last of these deletions; nil if the count is 0.
  public var lastEarlyDeletion: Timestamp?

  /// Bytes that can still be stored at the path: free bytes of the disk, or fewer because of a limit.
  public var availableByteCount: UInt64 {
    self.limits.reduce(self.freeByteCount) { $1.isCounting ? $0 : min($0, $1.availableByteCount) }
  }
}

/// How a write treats existing content.
public enum WriteMode: Hashable, Sendable {
  /// Replaces the whole content atomically at the end. Until then, or if the transfer fails, the file does not change.
  /// Creates a missing file.
  case replace
  /// Like `replace`, but the file must not exist.
  case create
  /// Writes from this offset on, in atomic steps of at most 1 MiB. The file must exist.
  case at(offset: UInt64)
  /// Appends, in atomic steps of at most 1 MiB. Creates a missing file.
  case append
}

/// The version of a file that a write expects to replace.
public struct ReplacedFile: Hashable, Sendable {
  /// The expected file; nil for any existing file, or if only the token decides.
  public let id: FileID?
  /// The expected ``FileInfo/version``. The content must not have changed since; attributes may have.
  public let version: UInt64
  /// The expected ``FileInfo/contentToken``.
  public let contentToken: String?

  public static let any = ReplacedFile(id: nil, version: 0)

  /// Expects the file to be as it was when this description was read.
  public init(_ info: FileInfo) { self.init(id: info.id, version: info.version, contentToken: info.contentToken) }

  /// Expects the content that a token stands for.
  public init(contentToken: String) { self.init(id: nil, version: 0, contentToken: contentToken) }

  /// Expects an id and a version. After a restore or recovery, they can stand for other content.
  public init(_ id: FileID, version: UInt64) { self.init(id: id, version: version) }

  private init(id: FileID?, version: UInt64, contentToken: String? = nil) {
    (self.id, self.version, self.contentToken) = (id, version, contentToken)
  }
}

/// The type of file that a removal expects.
public enum RemovalKind: Hashable, Sendable {
  /// A file or symbolic link.
  case file
  /// An empty directory.
  case directory
  /// A file, a symbolic link or an empty directory.
  case any
}

/// New attributes. Those that are nil do not change.
public struct AttributeChanges: Hashable, Sendable {
  public var mode: FileMode?
  /// Only the owner of the root directory may change the owner.
  public var owner: String?
  public var group: String?
  public var accessed: Timestamp?
  public var modified: Timestamp?
  /// The complete new access list.
  public var access: [AccessEntry]?
  /// Unix owner, group and mode for a machine to store.
  public var unix: UnixAttributes?
  /// Whether to clear the set-user-id bit if ``mode`` is nil, and also the set-group-id bit if the group may execute
  /// the file.
  public var clearsSetID: Bool
  /// The trash rule for files removed from now on.
  public var trash: TrashRule?

  public init(
    mode: FileMode? = nil, owner: String? = nil, group: String? = nil, accessed: Timestamp? = nil,
    modified: Timestamp? = nil, access: [AccessEntry]? = nil, unix: UnixAttributes? = nil, clearsSetID: Bool = false,
    trash: TrashRule? = nil
  ) {
    self.mode = mode
    self.owner = owner
    self.group = group
    self.accessed = accessed
    self.modified = modified
    self.access = access
    self.unix = unix
    self.clearsSetID = clearsSetID
    self.trash = trash
  }
}
