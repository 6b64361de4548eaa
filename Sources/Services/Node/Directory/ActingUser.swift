// SPDX-License-Identifier: Apache-2.0

private import CLinux
private import Glibc

/// The user of this machine with whose rights root works in a directory.
///
/// New files then get the right owner, and symbolic links in the directory cannot lead root to other files. If the
/// caller is not root, or the directory is root's own, all methods just run their `body`.
package struct ActingUser: Sendable {
  private let other: (user: uid_t, group: gid_t)?

  /// The user who runs this program.
  package static let caller: ActingUser = ActingUser(other: nil)

  private init(other: (user: uid_t, group: gid_t)?) { self.other = other }

  package init(user: UInt32, group: UInt32) { self.init(other: geteuid() == 0 && user != 0 ? (user, group) : nil) }

  /// The caller, if the path does not exist.
  package init(owning path: String) {
    var status: stat = stat()
    guard geteuid() == 0, stat(path, &status) == 0, status.st_uid != 0 else {
      self = .caller
      return
    }
    self.init(user: status.st_uid, group: getpwuid(status.st_uid)?.pointee.pw_gid ?? status.st_gid)
  }

  /// Nil for the caller.
  package var otherUserID: UInt32? { self.other?.user }

  /// Gives the whole process this user's rights and groups while `body` runs. No other task may use files meanwhile.
  package func perform<Result>(_ body: () async throws -> Result) async throws -> Result {
    guard let other else { return try await body() }
    let group: gid_t = getegid()
    let groups: [gid_t] = Self.supplementaryGroups()
    defer { _ = setgroups(groups.count, groups) }
    // The user may reach the directory only through one of its groups.
    if let name = getpwuid(other.user)?.pointee.pw_name {
      try Self.require(initgroups(String(cString: name), other.group), other.user)
    } else {
      try Self.require(setgroups(0, nil), other.user)
    }
    try Self.require(setgid(other.group), other.user)
    defer { setgid(group) }
    return try await Self.run(as: other.user, thenAs: 0, body)
  }

  /// Inside ``perform(_:)``, gives the whole process root's rights again while `body` runs.
  func performAsCaller<Result>(_ body: () async throws -> Result) async throws -> Result {
    guard let other else { return try await body() }
    return try await Self.run(as: 0, thenAs: other.user, body)
  }

  /// Inside ``perform(_:)``, gives only this thread root's rights while `body` runs.
  func performOnThreadAsCaller<Result>(_ body: () throws -> Result) throws -> Result {
    guard let other else { return try body() }
    return try Self.runOnThread(as: 0, thenAs: other.user, body)
  }

  /// Inside ``performOnThreadAsCaller(_:)``, gives up root's rights while `body` runs.
  func performOnThread<Result>(_ body: () throws -> Result) throws -> Result {
    guard let other else { return try body() }
    return try Self.runOnThread(as: other.user, thenAs: 0, body)
  }

  /// Inside ``perform(_:)``, fails if this user may not enter a directory, whose files would then seem to be missing.
  func requireAccess(to directory: String) throws(NodeError) {
    guard access(directory + "/.", F_OK) != 0, errno == EACCES else { return }
    let user: String = self.other.map { "its owner, user \($0.user)," } ?? "this user"
    throw .restoreFailed("\(directory): Permission denied; let \(user) enter it and the directories above it")
  }

  private static func supplementaryGroups() -> [gid_t] {
    let count: CInt = max(getgroups(0, nil), 0)
    var groups: [gid_t] = [gid_t](repeating: 0, count: Int(count))
    return getgroups(count, &groups) == count ? groups : []
  }

  private static func run<Result>(as user: uid_t, thenAs next: uid_t, _ body: () async throws -> Result) async throws
    -> Result
  {
    try self.require(blocktree_act_as_user(user), user)
    let result: Swift.Result<Result, any Error>
    do { result = .success(try await body()) } catch { result = .failure(error) }
    try self.require(blocktree_act_as_user(next), next)
    return try result.get()
  }

  private static func runOnThread<Result>(as user: uid_t, thenAs next: uid_t, _ body: () throws -> Result) throws
    -> Result
  {
    try self.require(blocktree_act_as_user_on_thread(user), user)
    let result: Swift.Result<Result, any Error> = Swift.Result(catching: body)
    try self.require(blocktree_act_as_user_on_thread(next), next)
    return try result.get()
  }

  private static func require(_ status: CInt, _ user: uid_t) throws(NodeError) {
    guard status == 0 else { throw .systemError("setuid", "user \(user)") }
  }
}
