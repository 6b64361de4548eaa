// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Inodes
internal import JSONSyntax
internal import Support
internal import Transport
internal import Trust

/// The state that a node stores in `node.json`, and reads at its start. The same file may contain settings, which
/// ``NodeConfiguration`` reads. They stay in the file when the state changes.
struct StoredNodeState: Codable, Equatable, Sendable {
  static let currentVersion = 1

  /// A process that this one can contact first after its start.
  struct InitialContact: Codable, Hashable, Sendable {
    var path: String
    /// `host:port`.
    var addresses: [String]
  }

  struct DNS: Codable, Hashable, Sendable {
    var name: String?
    /// A setting, which only people write.
    var servers: String?
  }

  /// A directory's key, sealed to this process.
  struct SealedDirectoryKey: Codable, Hashable, Sendable {
    /// The directory's path when the key was sealed.
    var path: String
    /// The directory's file id, `generation:inode`.
    var file: String
    var epoch: UInt32
    var sealedKey: Data
  }

  /// A directory above this process that has a cluster of its own.
  struct ClusterAbove: Codable, Hashable, Sendable {
    var generation: UInt64
    var path: String
    /// The directory's file id, `generation:inode`.
    var file: String
  }

  /// Values of `listen` and `advertise` that belong together.
  struct AddressPair: Codable, Hashable, Sendable {
    var listen: String
    var advertise: [String]

    /// Differ from the names of the settings, so that scripts that search or edit the file do not match them.
    private enum CodingKeys: String, CodingKey {
      case listen = "socket"
      case advertise = "published"
    }
  }

  /// Marks a value of `advertise` as detected. An edit of `advertise` voids the mark.
  struct Detection: Codable, Hashable, Sendable {
    var address: DetectedAddress
    var published: [String]
  }

  var version = StoredNodeState.currentVersion
  /// The address where the node listens, unless the configuration sets another; `host:port`.
  var listen: String
  /// The addresses that other processes should dial, `host:port`.
  var advertise: [String]
  /// Both values at the last change of `advertise`. Shows whether `listen` alone was edited since.
  var pairedAddresses: AddressPair?
  var detection: Detection?
  /// The domain's name in DNS.
  var dns: DNS?
  /// The generation that this process belongs to; nil for a process that joined the root's cluster, or does not know it
  /// yet. For a gateway, the generation that serves its directory, which may be that of the parent cluster.
  var generation: UInt64?
  /// The size of a sector of that generation, in bytes; nil if this process joined the domain. Only for information.
  var sectorSize: Int?
  /// The processes that this one contacts first after its start, by path; nil if none are stored.
  ///
  /// This is a dictionary because the reader of settings, which reads the same file, does not support lists of objects.
  var startFrom: [String: InitialContact]?
  /// The keys of directories, sealed to this process, by the file id of the directory.
  var readcaps: [String: SealedDirectoryKey]?
  /// The directory of the credential, `generation:inode`.
  var directory: String?
  /// The clusters above, keyed by generation.
  var above: [String: ClusterAbove]?
  /// Identifies this process's request for a generation, so that a retry gets the same number. 16 random bytes, which
  /// prove nothing.
  var claim: Data?
  /// The generation that was allocated for the claim. Removed when the directory's record names its generation.
  var claimedGeneration: UInt64?
  /// The SHA-256 digest of the warrant of the last recovery that began with this process's store, once it is complete.
  /// The store knows the warrant, too. If it does not, it was rolled back.
  var completedRecovery: Data?
  /// The settings that people have written into the file, by name.
  var settings: [String: JSONValue] = [:]

  private enum CodingKeys: String, CodingKey {
    case version, listen, advertise, dns, generation, sectorSize, startFrom, readcaps, directory, above, claim
    case claimedGeneration, completedRecovery, pairedAddresses, detection
  }

  /// Whether a member of the file belongs to the state, and is not a group of settings.
  static func hasNoSettings(below name: String) -> Bool { CodingKeys(rawValue: name).map { $0 != .dns } ?? false }

  private struct VersionOnly: Decodable {
    var version: Int
  }

  init(listen: String, advertise: [String]) {
    self.listen = listen
    self.advertise = advertise
    self.pairAddresses()
  }

  /// Records that a new `advertise` belongs to the present `listen`.
  mutating func pairAddresses() {
    guard self.pairedAddresses?.advertise != self.advertise else { return }
    self.pairedAddresses = AddressPair(listen: self.listen, advertise: self.advertise)
  }

  /// Nil if `advertise` is fixed.
  var detectedAddress: DetectedAddress? {
    if self.advertise == DetectedAddress.setting { return DetectedAddress() }
    return self.detection.flatMap { $0.published == self.advertise ? $0.address : nil }
  }

  /// Replaces a detected address. `advertise` gets a plain address.
  mutating func follow(_ detected: DetectedAddress) {
    guard self.detectedAddress != nil, let host = detected.host,
      let address = try? NetworkAddress(host: host, port: NetworkAddress(parsing: self.listen).port)
    else { return }
    self.advertise = ["\(address)"]
    self.detection = Detection(address: detected, published: self.advertise)
    self.pairAddresses()
  }

  init(readingFrom path: String) throws(NodeError) {
    let data = Data(SavedText.normalized(try OwnerOnlyFiles.read(path)))
    let decoder = JSONDecoder()
    let version: Int
    do { version = try decoder.decode(VersionOnly.self, from: data).version } catch {
      throw .malformed(path, why: JSONFault.explain(error, in: data))
    }
    guard version <= Self.currentVersion else {
      throw .newerVersion(path, found: version, supported: Self.currentVersion)
    }
    do {
      self = try decoder.decode(Self.self, from: data)
      let members = try JSONParser.parse(Array(data), allowsLastComma: true).membersByName ?? [:]
      self.settings = members.filter { CodingKeys(rawValue: $0.key) == nil }
      // Refuse numbers that are too large to be written back.
      _ = try JSONEncoder().encode(self.settings)
    } catch {
      throw .malformed(path, why: JSONFault.explain(error, in: data))
    }
  }

  /// The generation of the cluster in the process's directory; nil if unknown. The parent's generation does not count:
  /// it was stored when the process was a gateway, and the directory had no cluster.
  ///
  /// - Parameter home: the process's directory; nil for the root directory.
  func ownGeneration(in home: DelegatedHome?) -> Generation? {
    self.generation.map { Generation($0) }.flatMap { $0 == home?.directory.generation ? nil : $0 }
  }

  /// Forgets the generation that this process belonged to, if another one stores the new files of its directory now.
  /// Without a generation, the next start joins the cluster of the directory, or begins a new one.
  mutating func forgetGeneration(unlessEqual present: Generation) {
    guard let generation, generation != present.rawValue else { return }
    // The same claim would get the same number again, which is never used twice.
    (self.generation, self.claim) = (nil, nil)
  }

  /// The maximum number of processes of one directory that are stored. A few are enough, and the whole file is read at
  /// once.
  static let startingPointsPerDirectoryMax = 32

  /// Replaces the known processes that lie directly in a directory. Processes without an address are left out; if none
  /// has one, nothing changes.
  mutating func setStartingPoints(_ processes: [InitialContact], in directory: TreePath) {
    let useful = processes.filter { !$0.addresses.isEmpty }.sorted { $0.path < $1.path }.prefix(
      Self.startingPointsPerDirectoryMax)
    guard !useful.isEmpty else { return }
    var startFrom = (self.startFrom ?? [:]).filter { (try? TreePath(parsing: $0.value.path))?.parent != directory }
    for process in useful { startFrom[process.path] = process }
    self.startFrom = startFrom
  }

  /// Changes the state of an existing node. The running node and commands such as `btnode join` can do this at the same
  /// time, and no change is lost.
  ///
  /// - Returns: the state after the change.
  @discardableResult
  static func update(
    in directory: NodeDirectory, _ change: (inout StoredNodeState) -> Void
  ) throws(NodeError) -> StoredNodeState {
    // Each change replaces `node.json`, so lock a file that stays.
    try OwnerOnlyFiles.withLock(on: directory.key, isRequired: false) { () throws(NodeError) in
      let former = try StoredNodeState(readingFrom: directory.stateFile)
      var storedState = former
      change(&storedState)
      if storedState != former { try storedState.write(to: directory.stateFile) }
      return storedState
    }
  }

  /// Writes the state of a new node. Use ``update(in:_:)`` for an existing one.
  func write(to path: String) throws(NodeError) {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
    guard let data = try? encoder.encode(FileContent(storedState: self)) else {
      throw .malformed(path, why: "it cannot be written")
    }
    try OwnerOnlyFiles.write(Array(data) + [UInt8(ascii: "\n")], to: path)
  }
}

/// The state and the settings, as members of one JSON object.
private struct FileContent: Encodable {
  let storedState: StoredNodeState

  private struct SettingName: CodingKey {
    let stringValue: String
    var intValue: Int? { nil }

    init(stringValue: String) { self.stringValue = stringValue }

    init?(intValue _: Int) { nil }
  }

  func encode(to encoder: any Encoder) throws {
    var settings = encoder.container(keyedBy: SettingName.self)
    for (name, value) in self.storedState.settings {
      try settings.encode(value, forKey: SettingName(stringValue: name))
    }
    try self.storedState.encode(to: encoder)
  }
}
