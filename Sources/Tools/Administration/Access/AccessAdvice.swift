// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import Trees
internal import Trust

/// Warns if a change of permissions does less than it seems to. Call it after the change.
///
/// Each warning is a clause about the changed path. A failed check becomes a warning, because the change has succeeded.
package struct AccessAdvice: Sendable {
  private static let linesMax: Int = 10
  private static let timeout: Duration = .seconds(5)
  private static let quickSearchTime: Duration = .seconds(2)

  private var client: Client

  package init(_ client: Client) {
    self.client = client
    self.client.timeout = min(client.timeout ?? Self.timeout, Self.timeout)
  }

  /// - Parameter permission: 4 read, 2 write, 1 execute.
  package func afterGrant(_ path: String, to name: String, isGroup: Bool, permission: UInt8) async -> [Explanation] {
    await self.checking(path) { report in
      let name: String = RemotePath(text: name).pathInDomain
      let hasKey: Bool = !isGroup && report.info.readcaps.contains { $0.utf8.elementsEqual(name.utf8) }
      if !hasKey, let problem = await self.problem(withName: name, isGroup: isGroup) {
        let effect: String = "the grant has no effect now, but stays in the access list until you revoke it"
        return [Explanation("\(problem.fact); \(effect)", remedy: problem.remedy)]
      }
      guard let holder = report.holder(at: name, isGroup: isGroup) else { return [] }
      let (reads, writes): (Bool, Bool) = (permission & 4 != 0, permission & 2 != 0)
      if hasKey, !writes { return [] }
      if holder.mayWrite, !writes { return [Self.stillCan(holder)] }
      if !writes, holder.mayEnter, !report.isShared, let warning = await self.writableFiles(of: holder, report) {
        return [warning]
      }
      if !isGroup, report.info.owner.utf8.elementsEqual(name.utf8) {
        return [
          Explanation(
            "the grant has no effect, as \(name) is the owner",
            remedy: "use 'btrpc \(report.isShared ? "share add" : "chmod")'")
        ]
      }
      let isDirectory: Bool = report.info.type == .directory
      if isDirectory, permission & 1 == 0, !holder.mayEnter {
        return ["without x, \(holder.who) cannot open or add files here; grant \(writes ? "rwx" : "rx")"]
      }
      if reads && !holder.mayRead
        || writes && !holder.mayWrite && (!isDirectory || isGroup || report.isShared || holder.mayEnter)
      {
        return ["the grant has no effect inside a shared or closed directory; grant to single users instead"]
      }
      guard isDirectory, !holder.mayEnter, report.coversDirectories else { return [] }
      return [
        Explanation(
          "\(holder.who) cannot open or add files here, as a directory above is closed", remedy: "use 'btrpc share add'"
        )
      ]
    }
  }

  /// A grant on a directory makes the modes below it count, even those that let everyone write.
  private func writableFiles(of holder: AccessHolder, _ directory: AccessReport) async -> Explanation? {
    let paths: [String] = await AccessSearch(self.client, timeLimit: Self.quickSearchTime)
      .writableFiles(of: holder, below: directory).map(\.path)
    if paths.isEmpty { return nil }
    return Explanation(
      "by their modes, \(holder.who) can also change \(Diagnosis.list(paths))",
      remedy: "to prevent that: btrpc chmod -R go-w \(ShellWord.quoted(directory.path))")
  }

  /// The file before a revocation. A failure must not prevent the revocation, which another cluster may serve.
  package func beforeRevoke(_ path: String) async -> FileInfo? { try? await self.client.stat(path) }

  /// - Parameter before: the file before the change, if known.
  package func afterRevoke(_ path: String, from name: String, isGroup: Bool, before: FileInfo?) async -> [Explanation] {
    await self.checking(path) { report in
      let name: String = RemotePath(text: name).pathInDomain
      let problem: Explanation? = await self.problem(withName: name, isGroup: isGroup)
      var warnings: [Explanation] = []
      if let before, before.access == report.info.access, Set(before.readcaps) == Set(report.info.readcaps) {
        let listed: [String] = before.access.map { ($0.isGroup ? "the group " : "") + $0.path }
        let fact: String =
          "nothing was revoked, as \(problem?.fact ?? "\(name) has no grant here")"
          + (listed.isEmpty ? "" : "; the access list has \(Diagnosis.list(listed))")
        warnings.append(Explanation(fact, remedy: problem?.remedy))
      }
      if let person = await self.person(ofDevice: name) {
        return await warnings + self.remainingAccess(of: [person], isGroup: false, report)
      }
      return problem != nil ? warnings : await warnings + self.remainingAccess(of: [name], isGroup: isGroup, report)
    }
  }

  /// A warning about all changed files, if their new owner cannot use them.
  package func afterOwnerChange(to name: String) async -> String? {
    guard await self.problem(withName: name, isGroup: false) != nil else { return nil }
    return "the new owner \(name) is not a user or program of the domain; see 'btrpc user list'"
  }

  /// - Parameter opens: whether the change was to let the group or others read or write.
  package func afterModeChange(_ path: String, opens: Bool = false) async -> [Explanation] {
    await self.checking(path) { report in
      if report.isShared, report.holders.contains(where: { $0.has(.otherName) }) {
        return [
          Explanation("the mode counts for this file's names outside shared folders", remedy: "see 'btrpc access'")
        ]
      }
      if report.isShared {
        return [Explanation("modes do not change access in a shared folder", remedy: "see 'btrpc access'")]
      }
      if report.path == "/", report.anonymous.mayEnter {
        return ["anonymous callers can read every file that its mode and its directories leave open to others"]
      }
      if report.path == "/", let rules = AccessRules(report.info), let locked = LockedRoot(rules, callers: []) {
        return [Explanation(LockedRoot.problem, remedy: "to let them: \(locked.command)")]
      }
      if opens, let command = report.grantForMode {
        return [Explanation("the mode alone opens nothing to other users", remedy: "to open it to all: \(command)")]
      }
      guard report.info.mode.rawValue & 0o077 == 0 else { return [] }
      let others: [AccessHolder] = report.holders.filter {
        $0.hasAccess && !$0.isSystem && $0.path != report.info.owner && $0.path != report.rootOwner
      }
      return await Self.shortened(others.map(Self.stillCan)) + self.links(at: report)
    }
  }

  /// The people that a new share locks out of the share around it, and the access that the share does not give.
  package func afterSharing(_ path: String, _ result: ShareResult) async -> [Explanation] {
    await self.checking(path, otherwise: result.keyHolders.map { "\($0) has a key that opens this folder" }) { report in
      let excluded: [Explanation] = result.former == nil ? await self.excludedMembers(report) : []
      return await excluded + self.accessBeyondShare(report, "also") + self.links(at: report)
    }
  }

  /// - Parameter hasEnded: whether the whole share has ended.
  package func afterUnsharing(_ path: String, people: [String], hasEnded: Bool = false) async -> [Explanation] {
    await self.checking(path) { report in
      let names: [String] = people.map { RemotePath(text: $0).pathInDomain }
      let remaining: [Explanation] = await self.remainingAccess(of: names, isGroup: false, report)
      return hasEnded ? await self.automaticShareWarnings(report, besides: names, after: remaining) : remaining
    }
  }

  /// The users who keep access in a moved automatic share, and the users who still pay for it.
  package func afterMovingAutomaticShare(to path: String) async -> [Explanation] {
    await self.checking(path) { await self.automaticShareWarnings($0, besides: [], after: self.links(at: $0)) }
  }

  /// Names the users who still pay for files in a directory, if it is in an automatic share whose manager has a quota.
  package func pendingHandover(at path: String) async -> Explanation? {
    guard let report = try? await self.client.access(to: path) else { return nil }
    return await self.pendingHandover(in: report)
  }

  /// Examines the files, because logins may not list tasks.
  package func pendingHandover(in report: AccessReport) async -> Explanation? {
    guard let share = report.sharedFolder, share.isAutomatic,
      (try? await self.hasQuota(share.manager, at: report.path)) != false
    else { return nil }
    let search: AccessSearch.Result = await AccessSearch(self.client, timeLimit: Self.quickSearchTime)
      .otherOwners(in: report, of: share)
    let owners: [String] = Set(search.findings.map(\.holder.path)).sorted()
    if owners.isEmpty, search.isComplete { return nil }
    let payers: String =
      owners.isEmpty ? "their owners" : Diagnosis.list(owners + (search.isComplete ? [] : ["possibly others"]))
    return Explanation(
      "other users' files still count for \(payers), and pass to \(share.manager) only when all of them fit that "
        + "user's quota", remedy: "see 'btrpc tasks \(ShellWord.quoted(share.path))'")
  }

  /// Names the shared folders that a removed user managed.
  package func afterRemovingUser(_ user: String) async -> [Explanation] {
    let shares: SharedFolders? = try? await self.client.shares()
    let managed: [SharedFolder] =
      shares?.folders.filter { $0.info.share?.manager.utf8.elementsEqual(user.utf8) == true } ?? []
    return managed.map { folder in
      Explanation(
        "managed the shared folder \(folder.path), which the owner of / manages now",
        remedy: "to pass it on, run: btrpc share add --manager \(ShellWord.quoted(folder.path)) USER")
    }
      + (shares?.unreachable ?? ["/"]).map { directory in
        Explanation(
          "may have managed shared folders in \(directory), which could not be searched",
          remedy: "see 'btrpc share list'")
      }
  }

  package func afterEndingShare(_ path: String, _ result: ShareResult) async -> [Explanation] {
    var remark: Explanation? = result.info.automaticShareNote
    // A removed user cannot become the manager.
    if let fact = remark?.fact, case let owner = result.info.owner, owner != result.info.share?.manager,
      (try? await self.client.exists(owner)) != false
    {
      let command: String = "btrpc share add --manager \(ShellWord.quoted(path)) \(ShellWord.quoted(owner))"
      remark = Explanation(
        fact, remedy: "to return it to \(owner), the owner of / can run '\(command)', and end it again")
    }
    let note: Explanation? = remark
    let people: [String] = (result.former?.members.map(\.person) ?? []).filter { $0 != result.info.share?.manager }
    return await self.checking(path, otherwise: note.map { [$0] } ?? []) { report in
      let rule: Explanation =
        report.isShared
        ? "the share above decides from now on; its readers are \(report.readersText)" : "owners and modes decide again"
      let remaining: [Explanation] = await self.remainingAccess(of: people, isGroup: false, report)
      return await [note ?? rule] + self.automaticShareWarnings(report, besides: people, after: remaining)
    }
  }

  /// Adds to other warnings who keeps access and who still pays, if a folder is in an automatic share.
  ///
  /// - Parameter named: the users whose access the other warnings cover.
  private func automaticShareWarnings(_ report: AccessReport, besides named: [String], after others: [Explanation])
    async -> [Explanation]
  {
    guard let share = report.sharedFolder, share.isAutomatic else { return others }
    let payers: Explanation? = await self.pendingHandover(in: report)
    let known: [String] = named + [share.manager, report.rootOwner].compactMap(\.self)
    let readers: [Explanation] = await self.accessBeyondShare(report, "still", besides: known)
    return (payers.map { [$0] } ?? []) + others + readers.filter { !others.contains($0) }
  }

  private func hasQuota(_ user: String, at path: String) async throws -> Bool {
    let limits: [SpaceLimit] =
      user == self.client.profile.person
      ? try await self.client.statFilesystem(path).limits : try await self.client.cluster(serving: path).spaceLimits()
    return limits.contains { $0.scope == .owner(user) }
  }

  /// The access in a shared folder that its share does not give, except that of some users and their devices.
  private func accessBeyondShare(_ report: AccessReport, _ adverb: String, besides users: [String] = []) async
    -> [Explanation]
  {
    func isLeftOut(_ holder: AccessHolder) -> Bool {
      users.contains { holder.path == $0 || holder.path.hasPrefix($0 + "@") }
    }
    let keys: [Explanation] = report.holders.filter {
      $0.has(.key) && !$0.has(.share) && !$0.isSystem && !isLeftOut($0)
    }
    .map { "\($0.who) can \(adverb) read everything here, by the \($0.why)" }
    var search: AccessSearch.Result = await AccessSearch(self.client).exceptions(in: report)
    search.findings.removeAll { isLeftOut($0.holder) }
    return keys + Self.lines(search, adverb)
  }

  /// The people of the share around a shared folder who do not belong to it, with the commands that add them.
  private func excludedMembers(_ report: AccessReport) async -> [Explanation] {
    guard let inner = report.sharedFolder, let parent = RemotePath(text: report.path).parent else { return [] }
    do {
      guard let outer = try await self.client.access(to: parent.text).sharedFolder else { return [] }
      let present: Set<String> = Set([inner.manager] + inner.writers + inner.readers)
      let roles: [([String], [String])] = [([outer.manager] + outer.writers, []), (outer.readers, ["--read-only"])]
      return roles.compactMap { members, flags in
        let people: [String] = members.filter { !present.contains($0) }
        if people.isEmpty { return nil }
        let words: String = ([report.path] + people + flags).map(ShellWord.quoted).joined(separator: " ")
        return Explanation(
          "the share \(outer.path) no longer gives \(Diagnosis.list(people)) access here",
          remedy: "to keep it: btrpc share add \(words)")
      }
    } catch let error as BlocktreeError where error.reason == .permissionDenied {
      // Any other caller would be the manager of the share around the folder, and could see it.
      guard report.rootOwner == self.client.profile.person else { return [] }
    } catch {}
    return ["the directory above could not be checked; if it is shared, its members have no access here unless added"]
  }

  private func checking(_ path: String, otherwise: [Explanation] = [], _ check: (AccessReport) async -> [Explanation])
    async
    -> [Explanation]
  {
    do { return await check(try await self.client.access(to: path)) } catch {
      return otherwise + [
        ErrorText.explanation(of: error).about("the change was made, but its effect could not be checked")
      ]
    }
  }

  private func remainingAccess(of names: [String], isGroup: Bool, _ report: AccessReport) async -> [Explanation] {
    let holders: [AccessHolder] = names.compactMap { report.holder(at: $0, isGroup: isGroup) }
    // The members of a group, or the devices of a person.
    let related: [AccessHolder] = report.holders.filter { holder in
      !holder.isSystem && holder.path != report.info.owner && holder.path != report.rootOwner
        && names.contains { holder.path.hasPrefix($0 == "/" ? $0 : $0 + (isGroup ? "/" : "@")) }
        && !holders.contains(holder)
    }
    var remaining: [AccessHolder] = (holders + related).filter { !$0.reasons.isEmpty }
    if remaining.isEmpty, report.anonymous.mayRead { remaining = [report.anonymous] }
    var warnings: [Explanation] = Self.shortened(remaining.map(Self.stillCan))
    if remaining.contains(where: { $0.has(.share) }) {
      warnings.append(Explanation("", remedy: "'btrpc share remove' removes a user from a share"))
    }
    if report.omitsNames || !report.coversDirectories {
      warnings.append(Explanation("more access may remain", remedy: "see 'btrpc access'"))
    }
    let search: AccessSearch.Result = await AccessSearch(self.client).remainingAccess(of: holders, below: report)
    warnings += Self.lines(search, "still")
    if search.findings.contains(where: { $0.holder.has(.ownership) }) {
      warnings.append(
        Explanation(
          "owners reach their files in closed directories", remedy: "'btrpc share add' or 'btrpc chown -R' ends that"))
    }
    return await warnings + self.links(at: report)
  }

  /// The reason why an entry of an access list applies to no caller; nil if it applies, or if that is unknown.
  private func problem(withName name: String, isGroup: Bool) async -> Explanation? {
    do {
      switch (try await self.client.stat(name, followsLink: false).type, isGroup) {
      case (.directory, true): return nil
      case (.credential, false):
        return await self.person(ofDevice: name).map { "\(name) is a device, and acts as \($0)" }
      case (.credential, true): return Explanation("\(name) is not a group", remedy: "leave out --group")
      case (.directory, false): return Explanation("\(name) is a directory", remedy: "to name its group, add --group")
      default: return "\(name) is neither a user nor a group"
      }
    } catch let error as BlocktreeError where error.reason == .notFound || error.reason == .notDirectory {
      return "\(name) does not exist"
    } catch {
      guard !isGroup, await self.client.lacksCredential(at: name) else { return nil }
      return "\(name) is not a user"
    }
  }

  private func person(ofDevice name: String) async -> String? {
    guard name.contains("@"), let info = try? await self.client.stat(name), info.type == .credential else { return nil }
    return try? await CredentialListing(self.client, .user).rows([(RemotePath(text: name), info.id)]).first?.person
  }

  private func links(at report: AccessReport) async -> [Explanation] {
    do {
      return Self.shortened(
        try await self.client.webLinks(around: report.path).filter(\.isUsable).map {
          Explanation("a link by \($0.maker) opens \($0.path)", remedy: "to withdraw it: btrpc share unlink \($0.id)")
        })
    } catch {
      return [ErrorText.explanation(of: error).about("links were not checked")]
    }
  }

  private static func stillCan(_ holder: AccessHolder) -> Explanation {
    "\(holder.who) can still \(self.action(holder)) it (\(holder.why))"
  }

  private static func action(_ holder: AccessHolder) -> String { holder.hasAccess ? holder.rights : "set the mode of" }

  /// One line for each holder and kind of access, with some of the files.
  private static func lines(_ search: AccessSearch.Result, _ adverb: String) -> [Explanation] {
    let groups: [[String]: [AccessSearch.Finding]] = Dictionary(grouping: search.findings) {
      ["\($0.holder.who) can \(adverb) \(self.action($0.holder))", "(\($0.holder.why))"]
    }
    let lines: [String] = groups.map { $0.key.joined(separator: " \(Diagnosis.list($0.value.map(\.path))) ") }
    return self.shortened(lines.sorted().map { Explanation($0) })
      + (search.isComplete ? [] : ["not all files inside were checked, so more access may remain"])
  }

  private static func shortened(_ lines: [Explanation]) -> [Explanation] {
    lines.count <= self.linesMax
      ? lines : lines.prefix(self.linesMax) + ["and \(lines.count - self.linesMax) more like these"]
  }
}
