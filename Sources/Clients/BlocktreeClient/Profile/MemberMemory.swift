// SPDX-License-Identifier: Apache-2.0

internal import Resolver
internal import Support
internal import Trust

/// Keeps the members and addresses of a profile's own clusters for later programs, in ``MemberFile``.
///
/// They are only hints, because each process must prove its path. So a failure to read or save them is not an error.
package final class MemberMemory: Sendable {
  private typealias Member = MemberFile.Member

  private struct State {
    var content: MemberFile
    /// Nil if the file must be saved even if the content has not changed.
    var saved: MemberFile?
    /// The last address that has answered, by directory. Its process may not publish it.
    var reached: [TreePath: Member] = [:]
    var isCheckDue: Bool
    var isSaving: Bool = false
  }

  /// How often one of the profile's short-lived programs asks for the members.
  private static let checkIntervalSeconds: Int64 = 60
  /// How many addresses a member keeps that it no longer publishes.
  private static let formerAddressCountMax: Int = 2
  /// How long a silent address is tried last.
  private static let silenceSeconds: Int64 = 86_400
  /// The profile may be in a mounted folder that needs this client.
  private static let saveTimeout: Duration = .seconds(2)

  /// The addresses that earlier programs have learned.
  package let remembered: [Profile.StartingPoint]
  /// The addresses of the profile, and then the remembered ones. Preferred ones come first, and silent ones last.
  package let startingPoints: [Profile.StartingPoint]
  /// The directories of the profile's own clusters.
  let directories: Set<TreePath>
  private let profileDirectory: String
  private let isWritable: Bool
  private let configured: Set<Member>
  private let state: Mutex<State>

  /// Nil for a profile without a directory. Also nil if the user has named other addresses or another DNS name: these
  /// may lead to a restored copy of the domain.
  package init?(_ profile: Profile) {
    guard !profile.directory.isEmpty,
      let stored = try? ProfileDescription(readingFrom: "\(profile.directory)/\(Profile.FileName.description)"),
      stored.startingPoints == profile.startingPoints, stored.dnsName == profile.domainDNSName
    else { return nil }
    let (own, now) = (profile.startingPoints, Timestamp.now.seconds)
    let origin = own.isEmpty ? [stored.dns ?? ""] : Set(stored.processes.flatMap(\.addresses)).sorted()
    let directories: Set<TreePath> = own.isEmpty ? [.root] : Set(own.compactMap { $0.path?.parent })
    var content = MemberFile(origin: origin)
    var remembered: [Profile.StartingPoint] = []
    var isCheckDue = true
    // If all addresses in the profile were replaced, it may be meant for a restored copy now.
    if let (former, checked) = MemberFile.read(in: profile.directory), !Set(origin).isDisjoint(with: former.origin) {
      for member in former.members {
        guard let path = try? TreePath(parsing: member.path), path.parent.map(directories.contains) == true,
          let address = try? NetworkAddress(parsing: member.address)
        else { continue }
        let point = Profile.StartingPoint(path: path, address: address)
        if own.contains(point) || remembered.contains(point) { continue }
        remembered.append(point)
        content.members.append(member)
      }
      content.silent = former.silent.filter { (now - Self.silenceSeconds...now).contains($0.value) }
      content.preferred = former.preferred
      isCheckDue = former.origin != origin || !(now - Self.checkIntervalSeconds...now).contains(checked)
    }
    let preferred: [Profile.StartingPoint] = (own + remembered).filter {
      content.preferred?.contains($0.path?.description ?? "") == true
    }
    let all = preferred + (own + remembered).filter { !preferred.contains($0) }
    let silent = all.filter { content.silent["\($0.address)"] != nil }
    self.remembered = remembered
    self.startingPoints = all.filter { !silent.contains($0) } + silent
    self.profileDirectory = profile.directory
    self.isWritable = MemberFile.isWritable(in: profile.directory)
    self.configured = Set(own.map { Member(path: $0.path?.description ?? "", address: "\($0.address)") })
    self.directories = directories
    self.state = Mutex(State(content: content, saved: content, isCheckDue: isCheckDue))
  }

  /// Whether to ask for the members of a directory before the program ends.
  func isCheckDue(for directory: TreePath) -> Bool {
    self.isWritable && self.directories.contains(directory) && self.state.withLock { $0.isCheckDue }
  }

  /// Notes the outcome of an attempt to connect to a process of a directory.
  ///
  /// - Parameter process: the process that has proved its path; nil if the client has waited in vain.
  func noteDial(_ address: NetworkAddress, in directory: TreePath, reaching process: TreePath?) {
    guard self.directories.contains(directory) else { return }
    let text = "\(address)"
    self.state.withLock { state in
      guard let process else {
        if state.content.silent[text] == nil, state.content.silent.count < MemberFile.countMax {
          state.content.silent[text] = Timestamp.now.seconds
        }
        return
      }
      state.content.silent[text] = nil
      guard process.parent == directory else { return }
      let member = Member(path: "\(process)", address: text)
      state.reached[directory] = member
      if self.configured.contains(member) || state.content.members.contains(member) { return }
      state.content.members = [member] + state.content.members.prefix(MemberFile.countMax - 1)
      // The cluster has changed.
      state.isCheckDue = true
    }
  }

  /// Adds the members of a directory. The list may come from a removed node, so it cannot make the client forget a
  /// member, or its latest addresses.
  ///
  /// - Parameters:
  ///   - members: empty if the process did not list them.
  ///   - hasEnded: whether to forget a member that is not listed.
  func noteMembers(
    _ members: [KnownProcess], of directory: TreePath, forgetting hasEnded: (TreePath) -> Bool = { _ in false }
  ) {
    guard self.directories.contains(directory) else { return }
    let members = members.filter { $0.path.parent == directory }
    self.state.withLock { state in
      if state.isCheckDue { (state.isCheckDue, state.saved) = (false, nil) }
      guard !members.isEmpty else { return }
      let former = state.content.members
      var present: [Member] = state.reached[directory].map { [$0] } ?? []
      for member in members {
        let path = "\(member.path)"
        present += member.addresses.prefix(ClusterEndpoints.addressesPerHintMax).map {
          Member(path: path, address: "\($0)")
        }
        if member.addresses.isEmpty { present += former.filter { $0.path == path } }
      }
      // Keep the order, so that equal members need no write.
      let kept = former.filter { present.contains($0) || (try? TreePath(parsing: $0.path))?.parent != directory }
      var unlisted: [Member] = []
      for member in former where !kept.contains(member) {
        guard let path = try? TreePath(parsing: member.path) else { continue }
        let isListed: Bool = members.contains { $0.path == path }
        let count: Int = unlisted.filter { $0.path == member.path }.count
        if isListed ? count < Self.formerAddressCountMax : !hasEnded(path) { unlisted.append(member) }
      }
      var seen = self.configured
      let all: [Member] = (kept + present + unlisted).filter { seen.insert($0).inserted }
      state.content.members = Array(all.prefix(MemberFile.countMax))
    }
  }

  /// Adds the full nodes that a directory's gateway has named. Later programs try them first.
  func noteFullNodes(_ nodes: [KnownProcess], of directory: TreePath, forgetting hasEnded: (TreePath) -> Bool) {
    guard self.directories.contains(directory) else { return }
    self.noteMembers(nodes, of: directory, forgetting: hasEnded)
    let named: [String] = nodes.filter { $0.path.parent == directory }.map(\.path.description)
    self.state.withLock { state in
      let others: [String] = (state.content.preferred ?? []).filter {
        (try? TreePath(parsing: $0))?.parent != directory
      }
      let all: [String] = (named + others).prefix(MemberFile.countMax).sorted()
      state.content.preferred = all.isEmpty ? nil : all
    }
  }

  /// Saves the changes since the last call, if any.
  func save() async {
    let content: MemberFile? = self.state.withLock { state in
      guard self.isWritable, !state.isSaving, state.content != state.saved else { return nil }
      (state.saved, state.isSaving) = (state.content, true)
      return state.content
    }
    guard let content else { return }
    let (end, ending) = AsyncStream.makeStream(of: Never.self)
    // Write in a separate task, because a write cannot be cancelled.
    Task {
      try? await LocalFile.onThread { try content.save(in: self.profileDirectory) }
      self.state.withLock { $0.isSaving = false }
      ending.finish()
    }
    // Wait even after cancellation: if the program ended now, it would leave a temporary file.
    await Task { try? await withTimeout(Self.saveTimeout) { for await _ in end {} } }.value
  }
}
