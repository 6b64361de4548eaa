// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
internal import Trust

/// Serves links to visitors without a login. Each request asks the domain again, with a login of the link's maker.
final class LinkSite: Sendable {
  static let prefix: String = WebLinkToken.pathPrefix
  private static let formByteCountMax: Int = 256 << 10
  /// All visitors together get the fair share of one principal.
  private static let thumbnailCountMax: Int = 1_024

  private let logins: LoginSites
  private let passwords: LinkPasswords
  /// Running requests, by the hash of their source. One visitor cannot use up the transfers of a maker's links.
  private let requests: [TransferLimiter] = (0..<64).map { _ in TransferLimiter(countMax: 12) }
  /// Running requests for thumbnails, by the hash of their source.
  private let thumbnails: [TransferLimiter]

  init(logins: LoginSites, cookieKey: String) {
    (self.logins, self.passwords) = (logins, LinkPasswords(secret: cookieKey))
    let total: SharedLimit = SharedLimit(Self.thumbnailCountMax)
    self.thumbnails = (0..<64).map { _ in TransferLimiter(countMax: ThumbnailResponse.readerCountMax, sharing: total) }
  }

  func answer(_ request: RequestHead) async -> RequestHeadResult {
    guard let path = request.webPath(behind: String(Self.prefix.dropLast())),
      let token = path.names.first.flatMap({ WebLinkToken(text: $0) })
    else { return .response(LinkVisitorPage.notFound) }
    guard ["GET", "HEAD", "POST"].contains(request.method) else { return .response(Self.readOnlyResponse) }
    let limiters: [TransferLimiter] = request.isForThumbnail ? self.thumbnails : self.requests
    let limiter: TransferLimiter = limiters[abs(request.source.hashValue % limiters.count)]
    guard let slot = limiter.reserveSlot() else { return .response(LinkVisitorPage.unavailable) }
    do {
      guard let visit = try await self.visit(token, request, slot) else { return .response(LinkVisitorPage.notFound) }
      let inner = WebPath(names: Array(path.names.dropFirst()))
      if request.method == "POST", !request.query.contains("zip") {
        guard visit.top.link.hasPassword else { return .response(Self.readOnlyResponse) }
        return .body { await self.passwords.answerForm($0, request, visit, returningTo: inner) }
      }
      // Check the password first, so that the status does not tell which names exist.
      if let refusal = await self.passwords.refusal(of: request, visit) { return .response(refusal) }
      guard request.method == "POST" else { return .response(await Self.response(visit, inner, request)) }
      return .body { content in
        guard let bytes = try? await content.bytes(limit: Self.formByteCountMax),
          let selection = FormFields(encoded: bytes).flatMap({ Selection($0) })
        else { return .plain(.badRequest, "Nothing was selected, or the form is malformed.") }
        return await Self.response(visit, inner, selection: selection, request)
      }
    } catch {
      return .response(Self.errorPage(error))
    }
  }

  private static func response(
    _ visit: LinkVisit, _ inner: WebPath, selection: Selection? = nil, _ request: RequestHead
  ) async -> Response {
    do {
      var response: Response = try await visit.response(for: inner, selection: selection, request)
      response.headers[.cacheControl] = "no-store"
      if let robots = HTTPField.Name("X-Robots-Tag") { response.headers[robots] = "noindex, nofollow" }
      return response
    } catch {
      return Self.errorPage(error)
    }
  }

  /// The error's own text could name paths and people of the domain.
  private static func errorPage(_ error: any Error) -> Response {
    HTTPResponse.Status(error).kind == .clientError ? LinkVisitorPage.notFound : LinkVisitorPage.unavailable
  }

  private static var readOnlyResponse: Response {
    var response = Response.plain(.methodNotAllowed, "A link is read-only.")
    response.headers[.allow] = "GET, HEAD"
    return response
  }

  /// Nil if the maker has no valid login here.
  private func visit(_ token: WebLinkToken, _ request: RequestHead, _ slot: TransferLimiter.Slot) async throws
    -> LinkVisit?
  {
    for site in self.logins.all {
      guard let person = site.login?.person, token.isMade(by: person) else { continue }
      let limiter: TransferLimiter = request.isForThumbnail ? site.linkThumbnailLimiter : site.linkTransferLimiter
      do {
        return LinkVisit(
          client: site.client, names: site.names, transfers: limiter, visitorSlot: slot, token: token,
          top: try await site.client.openWebLink(token))
      } catch  where HTTPResponse.Status(error) == .forbidden {
        // This login was removed from the domain. The maker may have another one.
        continue
      }
    }
    return nil
  }
}
