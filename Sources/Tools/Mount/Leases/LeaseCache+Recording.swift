// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

extension LeaseCache {
  /// The lease that came with an answer, and the request that it answers.
  struct Granted: Sendable {
    let grant: LeaseGrant
    /// How the request has named the leased directory; nil if it has named only a file in it.
    let directory: DirectoryReference?
    let ticket: Ticket
    /// When the answer expires; nil if it lasts until the leader recalls it.
    var end: Instant?
  }

  /// An unfinished change of a name through this mount. The leader sends no recall for it.
  struct OwnChange: Sendable {
    fileprivate let name: PathComponent
    fileprivate let directory: DirectoryReference
    fileprivate let ticket: Ticket
    fileprivate let wasAbsent: Bool
  }

  /// An unfinished change of a description through this mount. The leader sends no recall for it.
  struct OwnFileChange: Sendable {
    let file: FileID
    fileprivate let ticket: Ticket
    fileprivate let former: Description?
  }

  enum OwnChangeResult: Sendable {
    /// The change has given the name to this file.
    case named(FileInfo)
    /// The name leads to this file, which may have had it before.
    case opened(FileInfo)
    case removed
    /// A rename has taken the name from this file.
    case movedAway(FileInfo)
    case unknown
  }

  /// The ticket for a request that asks for a lease; nil without a stream.
  mutating func takeTicket(at now: Instant) -> Ticket? {
    self.noteUse(of: nil, at: now)
    return self.expiry == nil ? nil : self.fences.takeTicket()
  }

  // MARK: Answers of the domain

  /// - Parameters:
  ///   - info: nil if the name does not exist.
  ///   - name: nil if the request has named the file by its id.
  mutating func record(_ info: FileInfo?, named name: PathComponent?, _ granted: Granted, at now: Instant) {
    guard self.accept(granted, at: now) else { return }
    if let info { self.recordDescription(info, granted, at: now) }
    if let name, !self.isChanged(name, granted, since: granted.ticket) {
      if let info, self.coversNames(of: info.id, granted) {
        self.update(granted.grant.directory) { $0.set(name, to: .file(.init(id: info.id, type: info.type))) }
      } else if info == nil, self.coversAbsentNames(granted) {
        self.update(granted.grant.directory) { $0.set(name, to: .absent) }
      }
    }
    self.evictIfFull()
  }

  /// - Parameter cursor: the cursor of the request.
  mutating func record(_ page: DirectoryPage, after cursor: [UInt8]?, _ granted: Granted, at now: Instant) {
    guard self.accept(granted, at: now) else { return }
    let id = granted.grant.directory
    // A name that a filtered listing leaves out may still be looked up.
    let coversAbsentNames = self.coversAbsentNames(granted) && !page.isFiltered
    if coversAbsentNames, cursor == nil { self.update(id) { $0.beginListing(ticket: granted.ticket) } }
    var isPartOfListing = coversAbsentNames && self.directories[id]?.unfinishedListing?.nextCursor == cursor ?? []
    for entry in page.entries {
      guard let name = try? PathComponent(entry.name) else {
        isPartOfListing = false
        continue
      }
      if let info = entry.info { self.recordDescription(info, granted, at: now) }
      if self.coversNames(of: entry.id, granted), !self.isChanged(name, granted, since: granted.ticket) {
        self.update(id) { $0.set(name, to: .file(.init(id: entry.id, type: entry.type))) }
      } else if isPartOfListing {
        self.update(id) { $0.excludeFromListing(name) }
      }
    }
    if isPartOfListing { self.continueListing(to: page.nextCursor, granted) }
    self.evictIfFull()
  }

  /// Whether the next page of a listing could help to know all names of the directory.
  func awaitsPage(of reference: DirectoryReference, after cursor: [UInt8]) -> Bool {
    guard let directory = self.id(of: reference).flatMap({ self.directories[$0] }) else { return false }
    return directory.unfinishedListing?.nextCursor == cursor && directory.files.count < self.countMax / 4
  }

  private mutating func continueListing(to cursor: [UInt8]?, _ granted: Granted) {
    let id = granted.grant.directory
    let ticket = min(self.directories[id]?.unfinishedListing?.ticket ?? 0, granted.ticket)
    if let cursor {
      self.update(id) { $0.unfinishedListing = .init(nextCursor: cursor, ticket: ticket) }
      return
    }
    guard !self.fences.stops(ticket, about: .absentNames(id)) else { return }
    let changed = self.references(to: granted).flatMap { self.fences.namesChanged(in: $0, since: ticket) }
    self.update(id) { directory in
      for name in changed { directory.excludeFromListing(name) }
      directory.completeListing()
    }
  }

  /// Notes a lease. Returns whether the answer that came with it may be cached.
  private mutating func accept(_ granted: Granted, at now: Instant) -> Bool {
    let id = granted.grant.directory
    guard self.expiry != nil, !self.returning.contains(id) else { return false }
    // Note the lease in any case, so that it is returned later.
    self.addLease(of: id, until: granted.end, at: now)
    guard granted.grant.isUsable, !self.isStopped(granted.ticket, by: .directory(id)) else { return false }
    if granted.directory == .root { self.root = id }
    let (ticket, coversAbsentNames) = (self.fences.takeTicket(), self.coversAbsentNames(granted))
    self.update(id) { directory in
      directory.usableSince = directory.usableSince ?? ticket
      if coversAbsentNames { directory.absentNamesCoveredSince = directory.absentNamesCoveredSince ?? ticket }
    }
    return true
  }

  private func isStopped(_ ticket: Ticket, by subject: LeaseFences.Subject) -> Bool {
    self.fences.stops(ticket, about: subject)
  }

  private mutating func recordDescription(_ info: FileInfo, _ granted: Granted, at now: Instant) {
    guard !granted.grant.uncoveredDescriptions.contains(info.id), !info.isStale,
      !self.isStopped(granted.ticket, by: .description(info.id))
    else { return }
    self.store(info, under: granted.grant.directory, until: granted.end, at: now)
  }

  private func coversNames(of file: FileID, _ granted: Granted) -> Bool {
    !granted.grant.uncoveredNames.contains(file) && !self.isStopped(granted.ticket, by: .names(file))
  }

  private func coversAbsentNames(_ granted: Granted) -> Bool {
    granted.grant.coversAbsentNames && !self.isStopped(granted.ticket, by: .absentNames(granted.grant.directory))
  }

  private func references(to granted: Granted) -> [DirectoryReference] {
    let id = granted.grant.directory
    return self.root == id ? [.id(id), .root] : [.id(id)]
  }

  private func isChanged(_ name: PathComponent, _ granted: Granted, since ticket: Ticket) -> Bool {
    let id = granted.grant.directory
    return self.fences.stops(ticket, about: name, in: .id(id))
      || self.root == id && self.fences.stops(ticket, about: name, in: .root)
  }

  // MARK: Own changes

  /// Forgets a name, and ignores answers about it until the change has ended.
  mutating func beginChange(of name: PathComponent, in reference: DirectoryReference, at now: Instant) -> OwnChange {
    var wasAbsent = false
    if let id = self.id(of: reference) {
      wasAbsent = self.directories[id]?.answer(name) == .absent
      self.update(id) {
        $0.set(name, to: nil)
        $0.lastOwnChange = now
      }
    }
    self.fences.beginChange(of: name, in: reference)
    return OwnChange(name: name, directory: reference, ticket: self.fences.takeTicket(), wasAbsent: wasAbsent)
  }

  /// Caches the result if the leader must recall it. That needs a lease that was usable before the change was sent.
  mutating func end(_ change: OwnChange, as result: OwnChangeResult) {
    let ticket = change.ticket
    guard self.fences.endChange(of: change.name, in: change.directory, begunWith: ticket),
      let id = self.id(of: change.directory), let usableSince = self.directories[id]?.usableSince, usableSince < ticket,
      !self.fences.stops(ticket, about: .directory(id))
    else { return }
    let coversAbsentNames = self.directories[id]?.absentNamesCoveredSince.map { $0 < ticket } ?? false
    let answer: LeasedDirectory.Answer
    switch result {
    case .opened where !change.wasAbsent || !coversAbsentNames, .removed where !coversAbsentNames, .unknown: return
    case .named(let info), .opened(let info):
      guard info.id.generation == id.generation, !self.fences.stops(ticket, about: .names(info.id)) else { return }
      answer = .file(.init(id: info.id, type: info.type))
    case .movedAway(let info):
      // A rename between two names of one file leaves both.
      guard coversAbsentNames, info.linkCount == 1, info.id.generation == id.generation,
        !self.fences.stops(ticket, about: .names(info.id))
      else { return }
      answer = .absent
    case .removed: answer = .absent
    }
    self.update(id) { $0.set(change.name, to: answer) }
    self.evictIfFull()
  }

  /// Caches the description of a file that a finished change has opened, if the change has certainly created it.
  ///
  /// Without a recall of absent names, the leader has known the creation as this mount's. So it recalls the description
  /// for the first change by another client.
  mutating func recordCreation(of info: FileInfo, by change: OwnChange, at now: Instant) {
    guard change.wasAbsent, info.linkCount == 1, let id = self.id(of: change.directory),
      self.directories[id]?.files[change.name]?.id == info.id,
      self.directories[id]?.absentNamesCoveredSince.map({ $0 < change.ticket }) == true,
      !self.fences.stops(change.ticket, about: .description(info.id))
    else { return }
    self.ownChangeTimes[info.id] = now
    self.store(info, under: id, at: now)
  }

  /// Forgets a description, and ignores answers about it until the change has ended.
  mutating func beginChange(of file: FileID) -> OwnFileChange {
    self.fences.beginChange(of: file)
    return OwnFileChange(file: file, ticket: self.fences.takeTicket(), former: self.removeDescription(of: file))
  }

  /// Caches the result if the former description was cached, and no recall has come since. After a recall, the leader
  /// sends no further ones for a while.
  ///
  /// - Parameter info: nil if the result is unknown, or if the change has concerned names.
  mutating func end(_ change: OwnFileChange, with info: FileInfo?, at now: Instant) {
    self.ownChangeTimes[change.file] = now
    guard self.fences.endChange(of: change.file, begunWith: change.ticket), let info, let former = change.former,
      !self.fences.stops(change.ticket, about: .directory(former.directory)),
      info.id == change.file, info.version >= former.info.version, !info.isStale,
      // An opening can have an outdated role or key.
      info.sharePermission == former.info.sharePermission, info.unix != nil || former.info.unix == nil
    else { return }
    self.store(info, under: former.directory, at: now)
  }
}
