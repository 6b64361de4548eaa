// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import ArgumentParser
internal import BlocktreeClient
internal import CommandParsing
private import CLinux
internal import FUSE
internal import FoundationEssentials
private import Glibc
internal import Mount
internal import Signals
internal import Trust

/// `btrpc mount`
struct MountCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "mount",
    abstract: "Mount a directory of the domain as a local folder, with FUSE.",
    usage: """
      btrpc mount [--read-only] [--sealed] [--async] [--allow-other] [--cache <seconds>] [--cache-size <size>]
                  [--keep [--keep-size <size>]] [--no-leases] [--owners <file>] [--foreground] [--log <file>]
                  [--defer] [--local-users [--suid] [--dev]] <path> <folder>
      btrpc mount --forget <path>
      btrpc mount --rescue <path> --to <folder>
      btrpc mount --list
      btrpc mount --status <folder>
      """,
    discussion: """
      EXAMPLES:
        btrpc mount /projects ~/projects
        btrpc mount --keep --keep-size 20G /photos ~/photos
        btrpc mount --list

      The command returns when the folder is ready. Data is durable when close or fsync returns. With --async or \
      --defer, run 'sync FOLDER' before you delete the originals.

      See docs/mount.md.
      """)

  @OptionGroup var options: GlobalOptions

  @Flag(help: "List the mounted folders of this machine.")
  var list = false

  @Option(
    name: .customLong("status"),
    help: ArgumentHelp(
      "Show the calls that programs have made on a mounted folder, and those that are waiting.", valueName: "folder"),
    completion: .directory)
  var statusFolder: String?

  @Flag(help: "Mount read-only.")
  var readOnly = false

  @Flag(name: .customLong("sealed"), help: "Decrypt on this machine, with your own key. The folder is read-only.")
  var decryptsLocally = false

  @Flag(
    name: .customLong("keep"),
    help: "Copy all files to this machine, and show the copies while no node can be reached.")
  var keepsFiles = false

  @Option(
    help: ArgumentHelp(
      "With --keep: use at most this much of the disk, in GiB or as in 500M (default: \(KeptFiles.defaultSizeLimitGibibytes)).",
      valueName: "size"),
    transform: { try SizeArgument.parse($0, unit: 1 << 30, in: KeptFiles.allowedByteCounts) })
  var keepSize: UInt64?

  @Option(
    name: .customLong("forget"),
    help: ArgumentHelp("Remove the copies that --keep has made on this machine.", valueName: "path"),
    completion: RemotePath.completion, transform: RemotePath.parse)
  var forgottenPath: RemotePath?

  @Option(
    name: .customLong("rescue"),
    help: ArgumentHelp("Get the copies that --keep has set aside after a recovery.", valueName: "path"),
    completion: RemotePath.completion, transform: RemotePath.parse)
  var rescuedPath: RemotePath?

  @Option(
    name: .customLong("to"),
    help: ArgumentHelp("With --rescue: a new or empty folder for the files.", valueName: "folder"),
    completion: .directory)
  var rescueFolder: String?

  @Flag(name: .customLong("async"), help: "Let programs close files before their data is stored.")
  var closesBeforeStoring = false

  @Flag(name: .customLong("defer"), help: "Store new small files later, many in one step. Implies --async.")
  var defersNewFiles: Bool = false

  @Flag(help: "Let all users of this machine use the folder, with your permissions.")
  var allowOther = false

  @Flag(help: "Ask a node each time, instead of caching names and attributes under leases.")
  var noLeases = false

  @Option(
    name: .customLong("cache"),
    help: ArgumentHelp(
      "Cache names and attributes for this time, such as 5s, without leases. Changes made elsewhere show up that "
        + "late.", valueName: "seconds"))
  var cacheTime = DurationArgument(seconds: 0)

  @Option(
    help: ArgumentHelp(
      "Hold at most this much file data and names in memory, in MiB or as in 1.5G.", valueName: "size"),
    transform: { Int(try SizeArgument.parse($0, unit: 1 << 20) >> 20) })
  var cacheSize = MemoryCacheSize.standardMebibytes

  @Option(
    name: .customLong("owners"),
    help: ArgumentHelp(
      "Show other owners as the users of this machine that are listed in this file.", valueName: "file"),
    completion: .file())
  var ownersFile: String?

  @Flag(
    name: .customLong("local-users"),
    help: "Store users and groups of this machine, and let its kernel check permissions.")
  var storesLocalOwners = false

  @Flag(help: "With --local-users: let set-id bits take effect.")
  var suid = false

  @Flag(help: "With --local-users: let devices be used.")
  var dev = false

  // Hidden options for mount(8), which has options of these names.

  @Flag(help: ArgumentHelp("Do not run programs in the folder.", visibility: .hidden))
  var noexec = false

  @Flag(help: ArgumentHelp("Do not follow symbolic links in the folder.", visibility: .hidden))
  var nosymfollow = false

  @Flag(help: "Serve the folder until it is unmounted, or until Ctrl-C, and print errors here.")
  var foreground = false

  @Option(
    help: ArgumentHelp("Write errors to this file, instead of the default one, which --list shows.", valueName: "file"),
    completion: .file())
  var log: String?

  @Argument(help: "A directory of the domain.", completion: RemotePath.completion, transform: RemotePath.parse)
  var path: RemotePath?

  @Argument(help: "An existing folder of this machine.", completion: .directory)
  var folder: String?

  private static let cacheSecondsMax = 86_400.0

  func validate() throws {
    if self.rescuedPath != nil || self.rescueFolder != nil {
      guard self.rescuedPath != nil, self.rescueFolder != nil, self.path == nil, self.forgottenPath == nil, !self.list,
        self.statusFolder == nil, !self.keepsFiles
      else { throw ValidationError("--rescue takes the directory of the domain, and --to a folder of this machine.") }
    } else if self.forgottenPath != nil {
      guard self.path == nil, !self.list, self.statusFolder == nil, !self.keepsFiles else {
        throw ValidationError("--forget takes only the directory of the domain.")
      }
    } else if self.list || self.statusFolder != nil {
      guard self.path == nil, !self.list || self.statusFolder == nil else {
        throw ValidationError("--list takes no arguments, and --status takes only the folder.")
      }
    } else if self.folder == nil {
      throw ValidationError("Name a directory of the domain, and a folder of this machine.")
    }
    guard (0...Self.cacheSecondsMax).contains(self.cacheTime.seconds) else {
      throw ValidationError("--cache takes 0 to \(Int(Self.cacheSecondsMax)) seconds.")
    }
    guard MemoryCacheSize.allowedMebibytes.contains(self.cacheSize) else {
      let range = MemoryCacheSize.allowedMebibytes
      throw ValidationError("--cache-size takes \(range.lowerBound) to \(range.upperBound) MiB.")
    }
    if self.keepSize != nil, !self.keepsFiles { throw ValidationError("--keep-size needs --keep.") }
    if self.keepsFiles, self.decryptsLocally || self.storesLocalOwners {
      throw ValidationError("--keep cannot be used with --sealed or --local-users.")
    }
    if self.defersNewFiles, self.keepsFiles || self.decryptsLocally || self.cacheTime.seconds > 0 {
      throw ValidationError("--defer cannot be used with --keep, --sealed or --cache.")
    }
    if self.suid || self.dev, !self.storesLocalOwners {
      throw ValidationError("--suid and --dev need --local-users.")
    }
    if self.decryptsLocally, self.storesLocalOwners {
      throw ValidationError("--local-users and --sealed cannot be used together.")
    }
    if self.foreground, self.log != nil { throw ValidationError("With --foreground there is no log file.") }
  }

  func run() async throws {
    if let statusFolder { return try await MountStatusReport(of: statusFolder).print(asJSON: self.options.json) }
    if let forgottenPath {
      return try await KeptFiles(forgottenPath, in: self.options.loadProfile()).remove()
    }
    if let rescuedPath, let rescueFolder {
      let copies = try KeptFiles(rescuedPath, in: self.options.loadProfile()).setAsideCopies()
      return try await KeptFilesRescue(copies: copies, folder: rescueFolder).run(asJSON: self.options.json)
    }
    guard let path, let folder else { return try self.printList() }
    guard !self.storesLocalOwners || geteuid() == 0 else {
      throw CommandFailure("only root can mount with --local-users")
    }
    let place = try MountFolder(folder, ifMissing: "create the folder first, with mkdir")
    try await CoveredNodeSearch.requireNoNode(below: place.path)
    // If memory is short, the kernel writes the pages of mapped files through this folder. The process that serves the
    // folder must then get memory without waiting for these writes. A background process inherits this setting. The
    // folder also works if the setting is not permitted.
    blocktree_serve_filesystem()
    if self.foreground {
      try await self.serve(path, at: place) {
        try CommandOutput.printLine(Terminal.escaped("\(path.text) is mounted at \(place.path); Ctrl-C unmounts it"))
        try CommandOutput.flush()
      } note: {
        CommandOutput.printError(Terminal.escaped("btrpc: \($0)"))
      }
    } else if let parent = BackgroundMount.leaveTerminalIfBackground() {
      let log = try MountLog(path: self.log ?? place.logPath(makingDirectory: true))
      try await self.serve(path, at: place) {
        log.redirectStandardError()
        try parent.tellReady()
      } note: {
        log.write($0)
      }
    } else {
      try await BackgroundMount.start()
      guard self.options.json else { return }
      try JSONOutput.print(try Self.mounted().first { $0.folder.utf8.elementsEqual(place.path.utf8) })
    }
  }

  private func serve(
    _ path: RemotePath, at mountFolder: MountFolder, ready: () throws -> Void,
    note: @escaping @Sendable (String) -> Void
  ) async throws {
    let profile = try self.options.loadProfile()
    if let reminder = profile.reminder() { CommandOutput.printError(Terminal.escaped("btrpc: \(reminder)")) }
    let root = try path.treePathCheckingDomain(in: profile)
    var configuration = self.options.clientConfiguration
    configuration.minimumAgeForTrash = DomainMount.minimumAgeForTrash
    configuration.keepsDeletedWarrants = true
    let keptFiles = self.keepsFiles ? try KeptFiles(path, in: profile) : nil
    // Test the connection first, so that the user learns at once if no process can be reached.
    let kept = try await withClient(profile, configuration: configuration) { client in
      try await withErrorPath(path.text) { () -> OfflineCopy? in
        if self.decryptsLocally {
          _ = try await SealedDirectory(client, root).list(root)
          return nil
        }
        guard let keptFiles else {
          try await Self.requireMountable(root, client)
          return nil
        }
        return try await keptFiles.open(
          byteCountMax: self.keepSize ?? UInt64(KeptFiles.defaultSizeLimitGibibytes) << 30, at: mountFolder, client)
      }
    }
    if self.decryptsLocally, !self.readOnly {
      CommandOutput.printError(Terminal.escaped("btrpc: \(path.text): mounted read-only, because of --sealed"))
    }
    if !self.readOnly, !self.decryptsLocally {
      self.warnOfOverlappingMounts(DomainPath(domain: profile.root.domain, path: root), mountFolder)
    }
    var patient = configuration
    patient.connectionPatience = configuration.timeout ?? configuration.connectionPatience
    patient.reconnectionPatience = patient.connectionPatience
    var mount = DomainMount(root, at: mountFolder.path, timeout: patient.connectionPatience)
    mount.isReadOnly = self.readOnly
    mount.decryptsLocally = self.decryptsLocally
    mount.closesBeforeStoring = self.closesBeforeStoring
    mount.defersNewFiles = self.defersNewFiles
    mount.allowsOtherUsers = self.allowOther || self.storesLocalOwners
    (mount.storesLocalOwners, mount.obeysSetID, mount.allowsDevices) = (self.storesLocalOwners, self.suid, self.dev)
    (mount.allowsExecution, mount.allowsSymbolicLinks) = (!self.noexec, !self.nosymfollow)
    mount.offline = kept.map { OfflineMountOptions($0, configuration) }
    mount.usesLeases = !self.noLeases
    mount.cacheTime = .seconds(self.cacheTime.seconds)
    mount.cacheSize = MemoryCacheSize(mebibytes: self.cacheSize)
    if let ownersFile { mount.userIDs = try OwnersFile(contentsOf: ownersFile).users }
    let signals = Signals.receivedNumbers([SIGINT, SIGTERM, SIGHUP])
    async let _ = mountFolder.unmount(on: signals, note: note)
    try await withClient(profile, configuration: patient) { client in
      try await client.onEventLoop { try await mount.run(client, note: note, ready: ready) }
    }
  }

  /// Checks that the user may list a directory. The root of a mount cannot be a symbolic link.
  static func requireMountable(_ directory: TreePath, _ client: Client) async throws {
    let path = directory.description
    _ = try await client.listPage(path, count: 1)
    guard (try? await client.stat(path, followsLink: false))?.type == .symbolicLink else { return }
    let target = try await client.readSymbolicLink(path)
    throw CommandFailure("\(path) is a symbolic link to \(target); mount that directory instead")
  }

  /// The maximum number of folders that the warning names.
  private static let listedSiblingMountsMax = 3

  /// Warns of other folders that show the same files, because programs do not recognise them as the same.
  private func warnOfOverlappingMounts(_ source: DomainPath, _ mountFolder: MountFolder) {
    let folders = SiblingMounts.folders(showing: source).map(\.path).filter {
      !$0.utf8.elementsEqual(mountFolder.path.utf8)
    }
    guard !folders.isEmpty else { return }
    let more =
      folders.count > Self.listedSiblingMountsMax ? " and \(folders.count - Self.listedSiblingMountsMax) more" : ""
    let names = folders.prefix(Self.listedSiblingMountsMax).joined(separator: ", ") + more
    CommandOutput.printError(
      Terminal.escaped(
        "btrpc: warning: \(names) and \(mountFolder.path) show the same files; do not copy or move files from one of these "
          + "folders to the other: programs could replace a file by itself; files that they remove or replace can be "
          + "restored for a day, with 'btrpc trash restore'"))
  }

  // MARK: The list

  struct Mounted: Encodable {
    /// The local mount point.
    var folder: String
    /// The mounted directory in the domain.
    var path: String
    var domain: String
    var isReadOnly: Bool
    /// Nil if no errors were written.
    var log: String?
  }

  static func mounted() throws -> [Mounted] {
    try FUSEMount.list(ofType: DomainMount.type).map { mount in
      let source = try? DomainPath(parsing: mount.source)
      return Mounted(
        folder: mount.path, path: source?.path.description ?? mount.source, domain: source?.domain.description ?? "",
        isReadOnly: mount.isReadOnly, log: MountFolder(mounted: mount.path).existingLogPath)
    }
  }

  private func printList() throws {
    let mounts = try Self.mounted()
    if self.options.json { return try JSONOutput.print(mounts) }
    let rows = mounts.map { mount in
      [mount.folder, mount.path, mount.isReadOnly ? "read-only" : "", mount.log ?? ""].map { Terminal.escaped($0) }
    }
    guard !rows.isEmpty else { return }
    for line in Format.table([["Folder", "Path", "", "Log"]] + rows) { try CommandOutput.printLine(line) }
  }
}
