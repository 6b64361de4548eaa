// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Trees
internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// Performs the forms that change access to a file, and shows the same warnings as the command line.
struct AccessActions: Sendable {
  enum Action: String {
    case open, close, grant, revoke, share, unshare
    case endShare = "end-share"

    /// The query of the page that shows the result.
    fileprivate var nextPage: String {
      switch self {
      case .open, .close, .revoke: "about"
      case .grant: "about#grants"
      case .share, .unshare, .endShare: "share"
      }
    }
  }

  let site: WebSite
  let path: WebPath
  let form: FormFields

  private struct InvalidForm: Error {
    let sentence: String
  }

  private struct Unconfirmed: Error {
    let question: HTML
  }

  func response(to action: Action, _ request: RequestHead) async -> Response {
    do {
      let warnings: [String] = self.site.audience.notes(try await self.perform(action))
      let next: String = "/files\(self.path.encoded)?\(action.nextPage)"
      if warnings.isEmpty { return .redirect(to: next) }
      return self.site.page(
        request, "Done", HTML("h1", [:], "Done. Please note:"),
        .all(warnings.map { self.site.notice(Terminal.escaped($0)) }),
        HTML(
          "p", ["class": "actions"], HTML("a", ["class": "button main", "id": "continue", "href": next], "Continue")))
    } catch let error as Unconfirmed {
      return self.site.page(request, "Stop sharing?", error.question)
    } catch let error as InvalidForm {
      return self.site.page(request, "This did not work", status: .badRequest, self.site.notice(error.sentence))
    } catch {
      return self.site.errorPage(error, about: self.path.text, request)
    }
  }

  /// - Returns: the warnings.
  private func perform(_ action: Action) async throws -> [Explanation] {
    let (client, path, isGroup): (Client, String, Bool) = (
      self.site.client, self.path.text, self.form.contains("group")
    )
    let advice = AccessAdvice(client)
    switch action {
    case .open:
      let permission: UInt8 = try await client.stat(path).grantOpenToAll
      _ = try await client.grant(path, to: "/", isGroup: true, permission: permission)
      if let report = try? await client.access(to: path), !report.isShared, report.coversDirectories,
        report.holder(at: "/", isGroup: true)?.mayRead == false
      {
        return ["not everyone can read it, as a directory above is private; share its folder, or create a link"]
      }
      return await advice.afterGrant(path, to: "/", isGroup: true, permission: permission)
    case .close:
      let info: FileInfo = try await client.stat(path)
      if info.grantToAll != nil {
        _ = try await client.revoke(path, from: "/", isGroup: true)
        // A stricter mode would also keep users from passing a directory, so set it only if it is needed.
        guard try await client.access(to: path).isOpenToAll else {
          return await advice.afterRevoke(path, from: "/", isGroup: true, before: info)
        }
      }
      try await client.setAttributes(path, AttributeChanges(mode: info.modeClosedToAll))
      return await advice.afterModeChange(path)
    case .grant:
      let typed: Substring = self.typedName("principal")
      guard !typed.isEmpty, let principal = WebPath(tree: "/\(typed)")?.text else {
        throw InvalidForm(sentence: "Type a name such as /bob.")
      }
      let isDirectory: Bool = try await client.stat(path).type == .directory
      let permission: UInt8 = (self.form["permission"].flatMap(UInt8.init) ?? 4) & 6 | (isDirectory ? 1 : 0)
      _ = try await client.grant(
        path, to: principal, isGroup: isGroup, permission: permission, withKey: self.form.contains("key"))
      return await advice.afterGrant(path, to: principal, isGroup: isGroup, permission: permission)
    case .revoke:
      let principal: String = try self.principal()
      let before: FileInfo? = await advice.beforeRevoke(path)
      _ = try await client.revoke(path, from: principal, isGroup: isGroup)
      return await advice.afterRevoke(path, from: principal, isGroup: isGroup, before: before)
    case .share: return try await self.share()
    case .endShare:
      guard let ending = try await ShareEnding(of: self.path, client) else { return [] }
      guard self.form["asked"] == ending.digest else { throw Unconfirmed(question: ending.question) }
      try await client.endShare(path)
      return await advice.afterUnsharing(path, people: ending.leavers, hasEnded: true)
    case .unshare:
      let people: [String] = try self.people()
      _ = try await client.unshare(path, from: people)
      return await advice.afterUnsharing(path, people: people)
    }
  }

  /// Adds the chosen users with the role in `role`, and the users in `writer` and `reader` with those roles.
  private func share() async throws -> [Explanation] {
    guard let writers = self.form.paths("writer"), let readers = self.form.paths("reader") else {
      throw InvalidForm(sentence: "The form is malformed.")
    }
    let (client, isReadOnly): (Client, Bool) = (self.site.client, self.form["role"] != "writer")
    let chosen: [String] = try self.people(mayBeEmpty: !writers.isEmpty || !readers.isEmpty)
    // A call takes one role. The typed name is in the first call, so that a typo changes nothing.
    let result: ShareResult = try await client.share(
      self.path.text, with: chosen + (isReadOnly ? readers : writers).map(\.text), readOnly: isReadOnly)
    let rest: [String] = (isReadOnly ? writers : readers).map(\.text).filter { !chosen.contains($0) }
    var warnings: [Explanation] = []
    do { if !rest.isEmpty { try await client.share(self.path.text, with: rest, readOnly: !isReadOnly) } } catch {
      warnings.append(Explanation("not all members were added: \(self.site.audience.sentence(for: error))"))
    }
    return await warnings + AccessAdvice(client).afterSharing(self.path.text, result)
  }

  private func principal() throws -> String {
    guard let principal = self.form["principal"], principal.utf8.first == UInt8(ascii: "/") else {
      throw InvalidForm(sentence: "The name must be a path, such as /bob.")
    }
    return principal
  }

  private func typedName(_ field: String) -> Substring {
    // Phone keyboards add a space after a word.
    var typed: Substring = (self.form[field] ?? "").drop(while: \.isWhitespace)
    while typed.last?.isWhitespace == true { typed.removeLast() }
    return typed
  }

  /// The people chosen from the list, and the typed one.
  private func people(mayBeEmpty: Bool = false) throws -> [String] {
    let typed: Substring = self.typedName("other")
    guard let chosen = self.form.paths("person"), let other = WebPath(tree: "/\(typed)"),
      mayBeEmpty || !chosen.isEmpty || other != .root
    else { throw InvalidForm(sentence: "Choose a user, or type a name such as /bob.") }
    return (chosen + (other == .root ? [] : [other])).map(\.text)
  }
}
