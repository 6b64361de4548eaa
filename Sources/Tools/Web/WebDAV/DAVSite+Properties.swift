// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
internal import NIOCore

/// PROPFIND and PROPPATCH (RFC 4918, 9.1 and 9.2).
extension DAVSite {
  // MARK: Reading

  func findProperties(_ path: WebPath, _ request: RequestHead, _ body: [UInt8]) async throws -> Response {
    guard let propertyRequest = try DAVProperties.PropertyRequest(body) else { throw Refusal(.badRequest) }
    let depth = request.headers["depth"] ?? "infinity"
    guard depth == "0" || depth == "1" else { throw Refusal(.forbidden, "propfind-finite-depth") }
    var dav: DAVSite = self
    dav.requestedPath = path
    let path: WebPath = try await self.site.names.stored(path)
    do {
      return try await dav.properties(of: path, propertyRequest, includesEntries: depth == "1")
    } catch {
      return try await DAVClosedDirectory(path: path, folders: .find(below: path, after: error, self.client))
        .response(propertyRequest, includesEntries: depth == "1")
    }
  }

  private func properties(
    of path: WebPath, _ propertyRequest: DAVProperties.PropertyRequest, includesEntries: Bool
  ) async throws -> Response {
    let info = try await self.client.stat(path.text)
    let place = WebPath(names: path.names, meansDirectory: info.type == .directory)
    let first = try await self.responseElement(place, info, propertyRequest)
    guard includesEntries, info.type == .directory else { return .multiStatus([first]) }
    // Read the first part before the response begins, so that an error can still set the status. A later error breaks
    // the response off.
    let firstPart: ListedPart = try await self.part(of: place, after: nil, propertyRequest)
    let response = ResponseBody { writer in
      let head = "<?xml version=\"1.0\" encoding=\"utf-8\"?>\n<D:multistatus xmlns:D=\"DAV:\">"
      try await writer.write(ByteBuffer(string: head + first + firstPart.elements))
      var part: ListedPart = firstPart
      while !part.rest.entries.isEmpty || part.rest.nextCursor != nil {
        part = try await self.part(of: place, after: part.rest, propertyRequest)
        try await writer.write(ByteBuffer(string: part.elements))
      }
      try await writer.write(ByteBuffer(string: "</D:multistatus>"))
      try await writer.finish(nil)
    }
    return Response(status: .multiStatus, headers: [.contentType: "application/xml; charset=utf-8"], body: response)
  }

  private static let parallelCount = 16
  /// A part of a listing ends before its page does, once it is this long.
  private static let partByteCountMax: Int = 2 << 20

  /// `rest` has the entries of the page that are not described yet, and its cursor.
  private typealias ListedPart = (elements: String, rest: DirectoryPage)

  /// The elements `D:response` for the next entries of a directory.
  ///
  /// Fails if an entry cannot be read. A status for that entry is not enough: programs that synchronize skip such
  /// entries, and delete their copies.
  private func part(
    of directory: WebPath, after rest: DirectoryPage?, _ propertyRequest: DAVProperties.PropertyRequest
  ) async throws -> ListedPart {
    let page: DirectoryPage =
      if let rest, !rest.entries.isEmpty { rest } else {
        try await self.client.listPage(directory.text, from: rest?.nextCursor, includesInfo: true)
      }
    guard !page.isStale else { throw Refusal(.serviceUnavailable) }
    return try await withThrowingTaskGroup(of: (Int, String).self) { group in
      var (parts, byteCount): ([String], Int) = ([], 0)
      for (index, entry) in page.entries.enumerated() where byteCount < Self.partByteCountMax {
        if index >= Self.parallelCount, let (done, text) = try await group.next() {
          parts[done] = text
          byteCount += text.utf8.count
        }
        parts.append("")
        group.addTask { (index, try await self.responseElement(for: entry, in: directory, propertyRequest)) }
      }
      for try await (done, text) in group { parts[done] = text }
      self.noteListedNames?(zip(page.entries, parts).filter { !$0.1.isEmpty }.map { $0.0.name })
      var rest: DirectoryPage = page
      rest.entries.removeFirst(parts.count)
      return (parts.joined(), rest)
    }
  }

  /// Describes the target of a symbolic link, not the link itself. Empty if the name leads to no file.
  private func responseElement(
    for entry: DirectoryEntry, in directory: WebPath, _ propertyRequest: DAVProperties.PropertyRequest
  ) async throws -> String {
    guard self.site.audience.lists(entry.type) else { return "" }
    let path: String = directory.appending(entry.name).text
    do {
      let info: FileInfo
      switch entry.listedInfo {
      case .known(let listed) where entry.type != .symbolicLink: info = listed
      case .withheld: return Self.responseElement(forClosed: entry, in: self.shown(directory))
      case .known, .damaged, .unavailable: info = try await self.client.stat(path)
      }
      let place: WebPath = directory.appending(entry.name, meansDirectory: info.type == .directory)
      return try await self.responseElement(place, info, propertyRequest)
    } catch let error as BlocktreeError {
      switch LookupFailure(error) {
      case .absent: return ""
      case .closed: return Self.responseElement(forClosed: entry, in: self.shown(directory))
      // The target of a link can be a text that is not a valid path.
      case .unknown where error.reason == .invalidPath && entry.type == .symbolicLink: return ""
      case .unknown: throw PathFailure(path: path, error: error)
      }
    }
  }

  /// Only the name and the type, for an entry whose details the caller may not see.
  private static func responseElement(forClosed entry: DirectoryEntry, in directory: WebPath) -> String {
    let isDirectory: Bool = entry.type == .directory
    return Self.responseElement(
      directory.appending(entry.name, meansDirectory: isDirectory),
      found: DAVProperties.element(.dav("resourcetype"), isDirectory ? "<D:collection/>" : ""), missing: "")
  }

  /// The element `D:response` for one file.
  private func responseElement(_ path: WebPath, _ info: FileInfo, _ propertyRequest: DAVProperties.PropertyRequest)
    async throws -> String
  {
    let locks = self.site.locks.covering(path)
    var stored: [XMLElement.Name: String] = [:]
    var missingStatus: HTTPResponse.Status = .notFound
    if info.hasExtendedAttributes != false, propertyRequest.needsStored, info.type == .file || info.type == .directory {
      var attributes: [String: [UInt8]] = [:]
      do { attributes = try await self.client.extendedAttributes(path.text) } catch let error as BlocktreeError {
        // If the caller may not read the stored properties, the file has none for it.
        if LookupFailure(error) == .unknown { missingStatus = HTTPResponse.Status(error) }
      }
      for (key, value) in attributes {
        guard let element = DAVProperties.storedElement(in: key, value: value) else { continue }
        stored[element.name] = element.standaloneXML
      }
    }
    var (found, missing) = ("", "")
    for name in propertyRequest.requestedNames(of: info, stored: stored.keys) {
      if propertyRequest == .names {
        found += DAVProperties.element(name, "")
      } else if let value = DAVProperties.value(name, of: path, info, locks) {
        found += DAVProperties.element(name, value)
      } else if let value = stored[name] {
        found += value
      } else if let value = await self.quotaProperty(name, path, info) {
        found += DAVProperties.element(name, value)
      } else {
        missing += DAVProperties.element(name, "")
      }
    }
    return Self.responseElement(self.shown(path), found: found, missing: missing, status: missingStatus)
  }

  /// A stored path with the client's spelling of the requested part. Clients ignore answers about other paths.
  private func shown(_ path: WebPath) -> WebPath {
    let requested: [String] = self.requestedPath.names
    return WebPath(names: requested + path.names.dropFirst(requested.count), meansDirectory: path.meansDirectory)
  }

  /// The element `D:response` for the elements of the properties that a file has and lacks.
  ///
  /// - Parameter status: the status of the missing properties.
  static func responseElement(_ path: WebPath, found: String, missing: String, status: HTTPResponse.Status = .notFound)
    -> String
  {
    var text = "<D:response><D:href>\(Self.href(path))</D:href>"
    if !found.isEmpty || missing.isEmpty { text += Self.propertyStatusElement(found, .ok) }
    if !missing.isEmpty { text += Self.propertyStatusElement(missing, status) }
    return text + "</D:response>"
  }

  private static func propertyStatusElement(_ properties: String, _ status: HTTPResponse.Status) -> String {
    "<D:propstat><D:prop>\(properties)</D:prop><D:status>\(Self.statusLine(status))</D:status></D:propstat>"
  }

  /// The properties of RFC 4331. Returned only on request, because they need another call.
  private func quotaProperty(_ name: XMLElement.Name, _ path: WebPath, _ info: FileInfo) async -> String? {
    guard info.type == .directory, name == .dav("quota-available-bytes") || name == .dav("quota-used-bytes"),
      let counts = try? await self.site.client.usableSpace(at: path.text)
    else { return nil }
    return "\(name == .dav("quota-used-bytes") ? counts.liveByteCount : counts.usableByteCount)"
  }

  // MARK: Writing

  private enum PropertyChange {
    case modified(Timestamp)
    case executable(Bool)
    case store(String, [UInt8])
    case remove(String)
  }

  /// Applies all changes. If one fails, undoes the others.
  func changeProperties(_ path: WebPath, shownAs requested: WebPath, _ body: [UInt8]) async throws -> Response {
    let update = try XMLReader.read(body)
    guard update.name == .dav("propertyupdate") else { throw Refusal(.badRequest) }
    guard let info = try await self.client.statIfExists(path) else { throw Refusal(.notFound) }
    var changes: [(name: XMLElement.Name, change: PropertyChange?)] = []
    for part in update.elements where part.name == .dav("set") || part.name == .dav("remove") {
      for property in part.first(.dav("prop"))?.elements ?? [] {
        let change = part.name == .dav("set") ? Self.changeToSet(property, info) : Self.changeToRemove(property.name)
        changes.append((property.name, change))
      }
    }
    var failed: (name: XMLElement.Name, status: HTTPResponse.Status)?
    if let refused = changes.first(where: { $0.change == nil }) {
      failed = (refused.name, .forbidden)
    } else {
      failed = try await self.applyPropertyChanges(
        changes.compactMap { name, change in change.map { (name, $0) } }, to: path, info)
    }
    var text = "<D:response><D:href>\(Self.href(requested))</D:href>"
    if let failed {
      text += Self.propertyStatusElement(DAVProperties.element(failed.name, ""), failed.status)
      let others = changes.filter { $0.name != failed.name }.map { DAVProperties.element($0.name, "") }.joined()
      if !others.isEmpty { text += Self.propertyStatusElement(others, .failedDependency) }
    } else {
      text += Self.propertyStatusElement(changes.map { DAVProperties.element($0.name, "") }.joined(), .ok)
    }
    return .multiStatus([text + "</D:response>"])
  }

  /// Nil if the property cannot be set.
  private static func changeToSet(_ property: XMLElement, _ info: FileInfo) -> PropertyChange? {
    let isTime =
      property.name == .dav("getlastmodified")
      || property.name == XMLElement.Name("urn:schemas-microsoft-com:", "Win32LastModifiedTime")
    if isTime { return HTTPDate.time(property.directText).map { .modified($0) } }
    // ownCloud's property, which rclone sets.
    if property.name == .dav("lastmodified") {
      return (UnixTime.time(property.directText.filter { !$0.isWhitespace }) ?? HTTPDate.time(property.directText))
        .map { .modified($0) }
    }
    if property.name == DAVProperties.executable {
      return info.type == .directory ? nil : .executable(property.directText == "T")
    }
    guard property.name.namespace != "DAV:", let attribute = DAVProperties.attribute(for: property.name) else {
      return nil
    }
    return .store(attribute, Array(property.standaloneXML.utf8))
  }

  private static func changeToRemove(_ name: XMLElement.Name) -> PropertyChange? {
    name.namespace == "DAV:" || name == DAVProperties.executable
      ? nil : DAVProperties.attribute(for: name).map { .remove($0) }
  }

  /// - Returns: the property that could not be changed; then all changes were undone.
  private func applyPropertyChanges(
    _ changes: [(XMLElement.Name, PropertyChange)], to path: WebPath, _ info: FileInfo
  ) async throws -> (XMLElement.Name, HTTPResponse.Status)? {
    let former = try await self.client.extendedAttributes(path.text)
    var touched: [String] = []
    for (name, change) in changes {
      do {
        switch change {
        case .modified(let time):
          try await self.client.setAttributes(path.text, AttributeChanges(modified: time))
        case .executable(let isExecutable):
          // Everyone who may read the file may run it.
          let readers = (info.mode.rawValue & 0o444) >> 2
          let mode = isExecutable ? info.mode.rawValue | readers : info.mode.rawValue & ~0o111
          try await self.client.setAttributes(path.text, AttributeChanges(mode: FileMode(rawValue: mode)))
        case .store(let attribute, let value):
          touched.append(attribute)
          try await self.client.changeExtendedAttribute(attribute, of: path.text, .set(value))
        case .remove(let attribute):
          // Removing a missing property succeeds (RFC 4918, 14.23).
          guard former[attribute] != nil || touched.contains(attribute) else { continue }
          touched.append(attribute)
          try await self.client.changeExtendedAttribute(attribute, of: path.text, .remove)
        }
      } catch let error as BlocktreeError where error.reason == .noSuchAttribute {
        // The request removes the same property twice.
      } catch {
        try await self.undoPropertyChanges(former, touched, path, info)
        let isFull = (error as? BlocktreeError)?.reason == .tooLarge
        return (name, isFull ? .insufficientStorage : HTTPResponse.Status(error))
      }
    }
    return nil
  }

  private func undoPropertyChanges(
    _ former: [String: [UInt8]], _ touched: [String], _ path: WebPath, _ info: FileInfo
  ) async throws {
    for attribute in touched {
      if let value = former[attribute] {
        try await self.client.changeExtendedAttribute(attribute, of: path.text, .set(value))
      } else {
        // The attribute may not have been set.
        _ = try? await self.client.changeExtendedAttribute(attribute, of: path.text, .remove)
      }
    }
    try await self.client.setAttributes(path.text, AttributeChanges(mode: info.mode, modified: info.modified))
  }
}
