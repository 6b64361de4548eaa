// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import BlocktreeClient
internal import FoundationEssentials
internal import Glibc
internal import Support
internal import Trees
internal import Web

/// Selects the directory with the logins of `btrpc web --listen`.
struct LoginStoreOptions: ParsableArguments {
  @Option(
    help: ArgumentHelp(
      """
      The directory with the server's logins (default: $BLOCKTREE_LOGINS; for root, that of the service btrpc-web if it \
      is installed; otherwise ~/.local/state/blocktree-web).
      """, valueName: "dir"),
    completion: .directory)
  var logins: String?

  var store: LoginStore { LoginStore(directory: self.logins ?? LoginStore.defaultDirectory) }

  func validate() throws {
    if self.logins == "" { throw ValidationError("--logins needs a directory.") }
  }

  /// Returns the store. Root continues as the store's owner.
  func enterStore() throws -> LoginStore {
    let store = self.store
    guard getuid() == 0 else { return store }
    guard seteuid(0) == 0 else { throw CommandFailure.systemError("seteuid", "root") }
    // The first login may come before the service has ever run.
    if store.directory == LoginStore.serviceDirectory, let user = getpwnam(LoginStore.serviceUser)?.pointee,
      mkdir(store.directory, 0o711) == 0, chown(store.directory, user.pw_uid, user.pw_gid) != 0
    {
      throw CommandFailure.systemError("chown", store.directory)
    }
    try LocalUser(owning: store.directory)?.become(isFinal: true)
    return store
  }

  /// Runs `body` with a client and the store. Under sudo, the profile of the calling user stands in for root's.
  func withClientAndStore(_ options: GlobalOptions, _ body: (Client, LoginStore) async throws -> Void) async throws {
    var options = options
    let environment = ProcessInfo.processInfo.environment
    if getuid() == 0, options.profile ?? environment["BLOCKTREE_PROFILE"] == nil,
      access(options.profileDirectory, F_OK) != 0,
      let home = environment["SUDO_USER"].flatMap({ getpwnam($0) })?.pointee.pw_dir
    {
      options.profile = Profile.defaultDirectory(environment: ["HOME": String(cString: home)])
    }
    try LocalUser(owning: options.profileDirectory)?.become(isFinal: false)
    try await withClient(try options.loadProfile(), configuration: options.clientConfiguration) { client in
      try await body(client, try self.enterStore())
    }
  }
}

/// A user of this machine, as whom root works in that user's directory.
///
/// Files then get the right owner, and symbolic links in the directory cannot lead root to other files.
struct LocalUser {
  private let user: uid_t
  private let group: gid_t

  /// Nil unless root runs this program, and the directory belongs to another user.
  init?(owning directory: String) {
    var status = stat()
    guard getuid() == 0, stat(directory, &status) == 0, status.st_uid != 0 else { return nil }
    (self.user, self.group) = (status.st_uid, status.st_gid)
  }

  /// Continues as this user. This does not contain a break-in, because the idle main thread stays root.
  ///
  /// - Parameter isFinal: false if the program must become another user later.
  func become(isFinal: Bool) throws {
    guard seteuid(0) == 0, setgroups(0, nil) == 0, setgid(self.group) == 0,
      (isFinal ? setuid(self.user) : seteuid(self.user)) == 0
    else { throw CommandFailure.systemError("setuid", "user \(self.user)") }
  }
}
