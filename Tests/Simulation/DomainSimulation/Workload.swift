// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Linearizability

/// People who work with the same files at the same time.
struct Workload: Sendable {
  let people: [Person]
  let transcript: Transcript
  let watches: WatchWork
  private let files: Observations<TreeModel>
  private let permissions: PermissionWork
  private let keys: KeyWork
  private let locks: LockWork
  private let directories: DirectoryWork
  private let saves: SaveWork
  private let logs: LogWork
  private let trash: TrashWork
  private let versions: VersionWork
  private let restorations: RestorationWork
  private let uploads: UploadWork
  private let calls: CallWork
  private let contents: ContentWork
  private let downloads: DownloadWork
  private let rights: RightsWork
  private let ranges: RangeLockWork
  private let database: DatabaseWork
  private let syncs: SyncWork
  private let conflicts: ConflictWork
  private let writeOrders: WriteOrderWork
  private let lastValue: Counter
  private let random = WorldRandom()

  private static let names = ["a", "b", "c", "d"]
  private static let warmUpCount = 400

  /// - Parameters:
  ///   - values: the counter that ``prepare(_:_:isDefective:)`` has used. Values also name files, and some of the files
  ///     from the preparation still exist.
  ///   - hasFaults: whether the work may break connections.
  init(_ people: [Person], _ transcript: Transcript, _ values: Counter, hasFaults: Bool) {
    self.lastValue = values
    self.people = people
    self.transcript = transcript
    self.files = Observations(TreeModel(), transcript)
    self.permissions = PermissionWork(people, transcript)
    self.keys = KeyWork(
      owner: Person.first(.owner, among: people), guest: Person.first(.guest, among: people), transcript)
    self.locks = LockWork(transcript, self.lastValue)
    self.directories = DirectoryWork(transcript)
    self.saves = SaveWork(transcript, self.lastValue)
    self.logs = LogWork(transcript, self.lastValue)
    self.trash = TrashWork(transcript, self.lastValue)
    self.versions = VersionWork(people, transcript, self.lastValue)
    self.restorations = RestorationWork(people, transcript, self.lastValue)
    self.uploads = UploadWork(transcript, self.lastValue)
    self.watches = WatchWork(people, transcript, self.lastValue)
    self.calls = CallWork(transcript, self.lastValue)
    self.contents = ContentWork(transcript, self.lastValue)
    self.downloads = DownloadWork(people, transcript, self.lastValue, hasFaults: hasFaults)
    self.rights = RightsWork(people, transcript, self.lastValue)
    self.ranges = RangeLockWork(people, transcript)
    self.database = DatabaseWork(people, transcript, self.lastValue)
    self.syncs = SyncWork(people, transcript, self.lastValue)
    self.writeOrders = WriteOrderWork(people, transcript, self.lastValue)
    self.conflicts = ConflictWork(people, transcript, self.lastValue)
  }

  /// Creates the objects that people do not create themselves. Then does everything a few times, so that each world
  /// begins with processes that have filled their caches.
  ///
  /// - Parameter isDefective: whether the domain has a deliberate bug, so that operations may fail here.
  static func prepare(_ people: [Person], _ values: Counter, isDefective: Bool) async throws {
    let owner = people[0].client
    try await PermissionWork.prepare(people)
    try await LockWork.prepare(people)
    try await KeyWork.prepare(owner)
    try await MoveWork.prepare(owner)
    try await DirectoryWork.prepare(owner)
    try await SaveWork.prepare(owner)
    try await LogWork.prepare(owner)
    try await TrashWork.prepare(owner)
    try await VersionWork.prepare(owner)
    try await RestorationWork.prepare(owner)
    try await UploadWork.prepare(owner)
    try await WatchWork.prepare(owner)
    try await QuotaWork.prepare(owner)
    try await KeptFolderWork.prepare(owner)
    try await LeaseWork.prepare(owner)
    try await ContentWork.prepare(owner)
    try await DownloadWork.prepare(owner)
    try await RightsWork.prepare(owner)
    try await RangeLockWork.prepare(owner)
    try await DatabaseWork.prepare(owner)
    try await SyncWork.prepare(owner)
    try await ConflictWork.prepare(owner)
    try await FailoverWork.prepare(owner)
    try await WriteOrderWork.prepare(owner)
    try await LargeDirectoryWork.prepare(owner)
    let work = Workload(people, Transcript(), values, hasFaults: false)
    try await work.run(operationCount: Self.warmUpCount)
    try await work.removeAll()
    guard isDefective || work.transcript.violations.isEmpty else {
      throw SimulationError("The domain fails without faults: \(work.transcript.violations[0].description)")
    }
    try await PermissionWork.reset(people)
  }

  /// Performs about so many operations.
  ///
  /// - Parameter isSlow: whether this must take at least a second.
  func run(operationCount: Int, isSlow: Bool = false) async throws {
    // People with a credential perform two operations at a time.
    let longestPause = self.random.element(of: isSlow ? [30_000, 100_000] : [3_000, 30_000, 100_000])
    let program = Task { await self.calls.host(by: self.person(.owner)) }
    defer { program.cancel() }
    let workers = self.people + self.people.filter { $0.role != .anonymous && $0.folder == nil }
    try await withThrowingTaskGroup(of: Void.self) { group in
      for worker in workers {
        group.addTask {
          for _ in 0..<(operationCount / workers.count) {
            try await Task.sleep(for: .microseconds(self.random.number(0...longestPause)))
            try await self.performAny(worker)
          }
        }
      }
      try await group.waitForAll()
    }
  }

  private func performAny(_ person: Person) async throws {
    switch self.random.element(of: Activity.choices).adapted(to: person.role, usesGateway: person.usesGateway) {
    case .files: try await self.perform(self.anyOperation(for: person), by: person)
    case .permissions: try await self.permissions.performAny(person)
    case .locks: try await self.locks.lockAny(person)
    case .directories: try await self.directories.performAny(person)
    case .saves: try await self.saves.performAny(person)
    case .logs: try await self.logs.performAny(person)
    case .trash: try await self.trash.performAny(person)
    case .readOnlyUploads: try await self.uploads.storeReadOnlyFile(person)
    case .longUploads: try await self.uploads.uploadManyPieces(person)
    case .longWrites: try await self.uploads.replaceDuringLongWrite(person)
    case .keys: try await self.keys.performAny(person)
    case .calls: try await self.calls.callProgram(person)
    case .versions: try await self.versions.replaceAndRestore()
    case .restorations: try await self.restorations.removeAndRestore()
    case .watchedFiles: try await self.watches.changeAny()
    case .contents: try await self.contents.performAny(person)
    case .downloads: try await self.downloads.performAny(person)
    case .rights: try await self.rights.performAny(person)
    case .rangeLocks: try await self.ranges.performAny(person)
    case .database: try await self.database.performAny()
    case .syncs: try await self.syncs.performAny()
    case .writeOrders: try await self.writeOrders.performAny()
    case .conflicts: try await self.conflicts.performAny()
    }
  }

  private func anyOperation(for person: Person) -> TreeModel.Input {
    // Mostly something that is allowed.
    let isPermitted = self.random.chance(FileChoice.permittedPercent)
    let directory = self.random.element(
      of: isPermitted ? SharedDirectory.permitted(to: person.role) : SharedDirectory.allCases)
    let file = self.anyFile(in: directory)
    let isReader = directory.right(of: person.role) != .write && self.random.chance(90)
    switch self.random.element(of: FileChoice.choices(in: directory).filter { !isReader || $0.isRead }) {
    case .write: return .write(file, self.lastValue.next())
    case .create: return .create(file, self.lastValue.next())
    case .append: return .append(file, self.lastValue.next())
    case .remove: return .remove(file, toTrash: self.random.chance(50))
    case .rename:
      var other = file
      while other == file { other = self.anyFile(in: self.random.element(of: directory.group)) }
      switch self.random.number(0...9) {
      case 0...1: return .exchange(file, other)
      // A delegated directory has no links.
      case 2...3 where directory != .site: return .link(file, other)
      default: return .rename(file, other, replaces: self.random.chance(70))
      }
    case .list: return .list(file.directory)
    case .read: return .read(file)
    }
  }

  private func anyFile(in directory: SharedDirectory) -> TreeModel.FilePath {
    .init(directory: directory.rawValue, name: self.random.element(of: Self.names))
  }

  private func perform(_ input: TreeModel.Input, by person: Person) async throws {
    let needed: SharedDirectory.Right = input.isRead ? .read : .write
    let directory = input.directory
    try await self.files.observe(
      input, on: directory.group[0].rawValue, by: person, isAllowed: directory.right(of: person.role) >= needed,
      isRead: input.isRead, outcome: TreeModel.Output.init
    ) {
      // When a directory is taken back, programs in a mounted folder lose the files that they use there.
      if directory != .site, let output = try await person.folder?.perform(input) { return output }
      return try await person.client.perform(input)
    }
  }

  private func removeAll() async throws {
    for directory in SharedDirectory.allCases {
      for name in Self.names {
        try await self.perform(
          .remove(.init(directory: directory.rawValue, name: name), toTrash: false), by: self.person(directory.owner))
      }
    }
    try await self.keys.setGranted(false)
    try await self.directories.removeAll(by: self.person(.owner))
    try await SaveWork.removeAll(self.person(.owner).client)
    try await LogWork.removeAll(self.person(.owner).client)
    try await DatabaseWork.removeAll(self.person(.owner).client)
  }

  private func person(_ role: Role) -> Person { Person.first(role, among: self.people) }

  // MARK: Checks

  /// Reads everything, as the people that may.
  func readAll() async throws {
    for directory in SharedDirectory.allCases {
      let person = self.person(directory.owner)
      try await self.perform(.list(directory.rawValue), by: person)
      for name in Self.names {
        try await self.perform(.read(.init(directory: directory.rawValue, name: name)), by: person)
      }
    }
    try await self.directories.readAll(by: self.person(.owner))
    try await self.saves.readAll(by: self.person(.owner))
    try await self.logs.readAll(by: self.person(.owner))
    try await self.contents.readAll(by: self.person(.owner))
    try await self.database.readAll(by: self.person(.owner))
  }

  /// Requires that the trash has kept everything.
  func checkTrash() async throws { try await self.trash.check(by: self.person(.owner)) }

  /// The present moment, for ``noteFormerFiles(_:during:)``.
  var moment: UInt64 { self.files.nextTick() }

  /// Notes what a person has read in a copy of the domain, which was made at one moment of a period.
  ///
  /// - Returns: the values in each file.
  func noteFormerFiles(_ person: Person, during period: ClosedRange<UInt64>) async throws -> [TreeModel.FilePath:
    [UInt64]]
  {
    var files: [TreeModel.FilePath: [UInt64]] = [:]
    for group in Set(SharedDirectory.allCases.map { $0.group[0] }).sorted(by: { $0.rawValue < $1.rawValue }) {
      let input = TreeModel.Input.readAll(group.rawValue)
      let output = try await person.client.perform(input)
      self.files.note(input, output, on: group.rawValue, by: person, during: period)
      if case .contents(let contents) = output { files.merge(contents) { first, _ in first } }
    }
    return files
  }

  /// Checks all results that people got.
  func check() {
    self.files.check()
    self.permissions.check()
    self.keys.check()
    self.directories.check()
    self.saves.check()
    self.logs.check()
    self.database.check()
    self.conflicts.check()
  }
}

extension TreeModel.Input {
  fileprivate var isRead: Bool {
    switch self {
    case .read, .list, .readAll: true
    default: false
    }
  }

  fileprivate var directory: SharedDirectory {
    let path =
      switch self {
      case .list(let path), .readAll(let path): path
      case .read(let file), .create(let file, _), .write(let file, _), .append(let file, _), .remove(let file, _),
        .rename(let file, _, _), .exchange(let file, _), .link(let file, _):
        file.directory
      }
    guard let directory = SharedDirectory(rawValue: path) else { preconditionFailure("\(path) is unknown.") }
    return directory
  }
}

extension TreeModel.Output {
  /// The outcome that an error tells; nil if the operation has failed.
  fileprivate init?(_ error: BlocktreeError) {
    switch error.reason {
    case .notFound: self = .missing
    case .alreadyExists: self = .exists
    default: return nil
    }
  }
}

extension Client {
  func removeIfPresent(_ path: String) async throws {
    do { try await self.removeLeavingVersions(path) } catch let error as BlocktreeError {
      guard error.reason == .notFound else { throw error }
    }
  }

  func removeCredentialIfPresent(_ path: String) async throws {
    do { try await self.removeCredential(path) } catch let error as BlocktreeError {
      guard error.reason == .notFound else { throw error }
    }
  }

  /// The names of all files in a directory, except for temporary ones.
  func fileNames(in directory: String) async throws -> Set<String> {
    var (names, cursor): (Set<String>, [UInt8]?) = ([], nil)
    repeat {
      let page = try await self.listPage(directory, from: cursor)
      // A delegated directory can be listed while the cluster with its names cannot be reached.
      if page.isStale { throw BlocktreeError(code: .unavailable, message: "The list may be old.") }
      for entry in page.entries where entry.type == .file && !entry.name.hasPrefix(MountedFolder.temporaryPrefix) {
        names.insert(entry.name)
      }
      cursor = page.nextCursor
    } while cursor != nil
    return names
  }

  func perform(_ input: TreeModel.Input) async throws -> TreeModel.Output {
    switch input {
    case .read(let file):
      return .values(try FileRecord.validValues(in: await self.readBytes(file.description).bytes, of: file))
    case .list(let directory):
      return .names(try await self.fileNames(in: directory))
    case .readAll(let directory):
      // This takes several steps, so nothing may change meanwhile.
      var contents: [TreeModel.FilePath: [UInt64]] = [:]
      for directory in SharedDirectory(rawValue: directory)?.group ?? [] {
        for name in try await self.fileNames(in: directory.rawValue) {
          let file = TreeModel.FilePath(directory: directory.rawValue, name: name)
          contents[file] = try FileRecord.validValues(in: await self.readBytes(file.description).bytes, of: file)
        }
      }
      return .contents(contents)
    case .create(let file, let value): try await self.write(value, to: file, .create)
    case .write(let file, let value): try await self.write(value, to: file, .replace)
    case .append(let file, let value): try await self.write(value, to: file, .append)
    case .remove(let file, toTrash: false): try await self.removeWithVersions(file.description)
    case .remove(let file, toTrash: true): try await self.discard(file.description)
    case .rename(let file, let other, let replaces):
      try await self.rename(file.description, to: other.description, replaces: replaces)
    case .exchange(let file, let other): try await self.exchange(file.description, with: other.description)
    case .link(let file, let other): try await self.makeLink(other.description, to: file.description)
    }
    return .done
  }

  private func write(_ value: UInt64, to file: TreeModel.FilePath, _ mode: WriteMode) async throws {
    try await self.writeBytes(
      FileRecord.bytes(of: value), to: file.description, mode,
      mode: SharedDirectory(rawValue: file.directory)?.fileMode ?? 0o600)
  }
}
