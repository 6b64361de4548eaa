// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import BlocktreeClient
internal import Trees

/// The output of `btrpc access`, and of `btrpc share list` for one folder.
struct AccessTable: Encodable {
  struct Link: Encodable {
    var id: String
    var path: String
    var maker: String
    var expires: String
    var hasPassword: Bool
  }

  var path: String
  var share: AccessReport.SharedFolder?
  var holders: [AccessHolder]
  /// In a share: further access to files below.
  var inside: [AccessSearch.Finding] = []
  /// Working links at, above and below the path.
  var links: [Link] = []
  /// False if more callers may have access. The notes say why.
  var isComplete: Bool
  var notes: [String] = []

  init(_ report: AccessReport, _ client: Client, _ search: AccessSearch) async {
    (self.path, self.share, self.holders) = (report.path, report.sharedFolder, report.holders)
    self.isComplete = report.coversDirectories && !report.omitsNames
    if report.sharedFolder != nil, report.holder(at: client.profile.person ?? "")?.mayRead == true {
      let result: AccessSearch.Result = await search.exceptions(in: report)
      self.inside = result.findings
      if !result.isComplete {
        self.notes.append("Not all files inside were checked; try 'btrpc access' on a subfolder.")
      }
    } else if report.isShared, report.info.type == .directory {
      self.notes.append("The files inside were not checked, as you may not list them.")
    }
    let absent: AbsentPeople = await AbsentPeople(among: self.holders + self.inside.map(\.holder), client)
    self.holders = self.holders.map(absent.marking)
    for index in self.inside.indices { self.inside[index].holder = absent.marking(self.inside[index].holder) }
    if !report.callerMayManage { self.notes.append("Links by other users may be hidden from you.") }
    do {
      let links: [WebLink] = client.profile.path == nil ? [] : try await client.webLinks(around: report.path)
      self.links = links.filter(\.isUsable).map {
        Link(id: $0.id, path: $0.path, maker: $0.maker, expires: $0.expires.description, hasPassword: $0.hasPassword)
      }
    } catch {
      self.notes.append("Links were not checked: \(ErrorText.sentence(for: error)).")
    }
    if !self.notes.isEmpty { self.isComplete = false }
  }

  var lines: [String] {
    var rows: [[String]] = [["WHO", "CAN", "WHY"]]
    rows += self.holders.map { [$0.who, $0.rights, $0.why] }
    rows += self.inside.map { [$0.holder.who, "\($0.holder.rights) \($0.path)", $0.holder.why] }
    for link in self.links {
      rows.append([
        link.hasPassword ? "anyone with link and password" : "anyone with the link",
        link.path == self.path ? "read" : "read \(link.path)",
        "link \(link.id) by \(link.maker), until \(link.expires.prefix(10))",
      ])
    }
    return Format.table(rows.map { $0.map(Terminal.escaped) }) + self.notes
  }
}
