// SPDX-License-Identifier: Apache-2.0

package import Administration
internal import Trees
internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// The live page about the domain: the script loads it repeatedly and replaces the parts that have changed.
struct DomainPage: Sendable {
  let site: WebSite

  func response(_ request: RequestHead) async -> Response {
    let status = await self.site.domainStatusCache.status()
    return self.site.page(request, "Domain", DomainView(status).html())
  }
}

/// The content of the page for a ``DomainStatus``.
package struct DomainView: Sendable {
  private let status: DomainStatus

  package init(_ picture: DomainStatus) { self.status = picture }

  package func html() -> HTML {
    HTML(
      "div", ["id": "domain", "data-live": "5"],
      HTML("h1", [:], "Domain"), HTML("p", ["class": "hint"], HTML("code", [:], .text(self.status.domain))),
      self.findings(), self.clusterTree(), self.tasks(),
      self.connectionTable(),
      .all(self.status.omissions.map { HTML("p", ["class": "hint"], .text(Terminal.escaped($0))) }),
      HTML("p", ["class": "hint"], "As of ", .time(self.status.time)))
  }

  // MARK: Findings

  private func findings() -> HTML {
    let rows = self.status.findings.map { finding in
      let command = finding.command.map { command in
        HTML(
          "div", ["class": "command"], HTML("code", [:], .text(Terminal.escaped(command))), Self.copyButton)
      }
      let alternatives: HTML? = finding.alternatives.map { HTML("div", [:], .text(Terminal.escaped($0))) }
      return HTML(
        "li", ["class": finding.health.rawValue],
        HTML("strong", [:], .text(Terminal.escaped(finding.problem))),
        HTML("div", [:], .text(Terminal.escaped(finding.remedy))), command ?? .none,
        alternatives ?? .none)
    }
    var words: String = rows.isEmpty ? "All is well." : "Everything works, but there are recommendations:"
    if !self.status.omissions.isEmpty { words = "No problems in the part that you may see." }
    let well = self.status.isWell ? HTML("p", ["class": "well"], .text(words)) : .none
    return HTML(
      "section", ["aria-label": "Problems"], well,
      rows.isEmpty ? .none : HTML("ul", ["class": "findings"], .all(rows)))
  }

  /// The button that copies a command. It is hidden until the page's script shows it.
  private static var copyButton: HTML { HTML("button", ["type": "button", "class": "copy", "hidden": ""], "Copy") }

  // MARK: The tree

  /// A directory with processes, and the clusters below it.
  private struct ClusterSubtree {
    let cluster: DomainStatus.Cluster
    var below: [ClusterSubtree] = []

    /// Adds a cluster to its closest ancestor. Parents must be added before their children.
    mutating func add(_ other: DomainStatus.Cluster) {
      let path = WebPath(tree: other.directory) ?? .root
      if let index = self.below.lastIndex(where: { node in
        WebPath(tree: node.cluster.directory).map(path.isAtOrBelow) ?? false
      }) {
        self.below[index].add(other)
      } else {
        self.below.append(ClusterSubtree(cluster: other))
      }
    }
  }

  private func clusterTree() -> HTML {
    // Show the root even if none of its processes answers.
    var clusters = self.status.clusters
    let first = clusters.firstIndex { $0.directory == "/" }
    var root = ClusterSubtree(
      cluster: first.map { clusters.remove(at: $0) }
        ?? DomainStatus.Cluster(directory: "/", health: .failed, processes: []))
    for cluster in clusters { root.add(cluster) }
    return HTML(
      "section", ["aria-label": "Nodes"], HTML("h2", [:], "Nodes"),
      HTML("ul", ["class": "tree"], Self.subtree(root)))
  }

  private static func subtree(_ node: ClusterSubtree) -> HTML {
    let cluster = node.cluster
    let state =
      switch (cluster.leader, cluster.spareCount) {
      case (nil, _) where cluster.processes.isEmpty: "no nodes are known"
      case (nil, nil): "stores nothing"
      case (nil, _): "no leader"
      case (_, nil): ""
      case (_, let spare?) where spare < 0: "has stopped"
      case (_, 0?): cluster.processes.count == 1 ? "stored by one node" : "needs all of its nodes"
      case (_, 1?): "survives the loss of one node"
      case (_, let spare?): "survives the loss of \(spare) nodes"
      }
    let directory = WebPath(tree: cluster.directory) ?? .root
    let place = WebPath(names: directory.names, meansDirectory: true)
    let title = HTML(
      "div", ["class": "cluster \(cluster.health.rawValue)"],
      HTML("a", ["href": "/files" + place.encoded], .name(cluster.directory)),
      HTML("span", ["class": "hint"], .text(state)))
    let processes = cluster.processes.map {
      Self.process($0, isLeader: $0.name == cluster.leader)
    }
    let below = node.below.map { Self.subtree($0) }
    return HTML(
      "li", [:], title, HTML("ul", ["class": "processes"], .all(processes)),
      below.isEmpty ? .none : HTML("ul", [:], .all(below)))
  }

  private static func process(
    _ process: DomainStatus.Process, isLeader: Bool
  ) -> HTML {
    var facts: [HTML] = []
    if let problem = process.problem {
      facts.append(HTML("span", ["class": "failed"], .text(Terminal.escaped(problem))))
    }
    if let role = process.role { facts.append(HTML("span", ["class": "role"], .text(role))) }
    if let way = process.route { facts.append(.text(Terminal.escaped(way))) }
    if let lag = process.lag, lag > 0 { facts.append(.text("\(lag) \(lag == 1 ? "entry" : "entries") behind")) }
    var disk = HTML.none
    if let used = process.usedByteCount, let free = process.freeByteCount, used <= .max - free, used + free > 0 {
      let text = "\(Format.size(used)) used, \(Format.size(free)) free"
      let percent = Double(used) / Double(used + free) * 100
      disk = .all(
        HTML(
          "meter", ["min": "0", "max": "100", "high": "90", "value": "\(Int(percent))", "aria-label": "Disk"],
          .text(text)),
        HTML("span", ["class": "hint"], .text(text)))
    }
    let end = process.certificateEnd.map {
      HTML("span", ["class": "hint"], "certificate expires ", .time($0))
    }
    return HTML(
      "li", ["class": "process \(process.health.rawValue)\(isLeader ? " leader" : "")"],
      HTML("strong", [:], .name(process.name)),
      HTML("span", [:], .all(facts.enumerated().map { $0.offset == 0 ? $0.element : .all(", ", $0.element) })), disk,
      end ?? .none)
  }

  // MARK: Activity

  private func tasks() -> HTML {
    guard let tasks = self.status.tasks, !tasks.isEmpty else { return .none }
    let rows = tasks.map { task in
      let (done, total) = (Double(task.bytesDone), Double(task.bytesTotal))
      let bar: HTML =
        if task.isOver {
          .text(task.state.rawValue)
        } else if total > 0 {
          HTML("progress", ["max": "100", "value": "\(Int(min(100, done / total * 100)))"])
        } else {
          HTML("progress", [:])
        }
      return HTML(
        "tr", [:], HTML("td", [:], .text(task.kind.description)), HTML("td", [:], .name(task.path)),
        HTML("td", [:], bar),
        HTML("td", ["class": "number"], .text("\(task.inodesDone) of \(max(task.inodesDone, task.inodesTotal))")),
        HTML(
          "td", ["class": "number"],
          .text("\(Format.size(task.bytesDone)) of \(Format.size(max(task.bytesDone, task.bytesTotal)))")),
        HTML("td", [:], .text(Terminal.escaped(task.problem ?? task.step))))
    }
    return self.table("Tasks", ["Task", "Path", "State", "Files", "Bytes", "Now"], rows)
  }

  private func connectionTable() -> HTML {
    guard let links = self.status.links, !links.isEmpty || self.status.relayedByteCount > 0 else { return .none }
    let rows = Self.mergingDuplicates(links).map { link in
      HTML(
        "tr", [:], HTML("td", [:], .name(link.process)), HTML("td", [:], .name(link.peer)),
        HTML("td", [:], .text(Terminal.escaped(link.kind))),
        HTML("td", ["class": "number"], .text(Format.size(link.byteCount))),
        HTML("td", ["class": "number"], .text(Format.duration(link.age))))
    }
    let total = self.status.relayedByteCount
    return .all(
      self.table("Connections", ["Node", "Peer", "Type", "Bytes", "Age"], rows),
      total == 0
        ? .none
        : HTML(
          "p", [:],
          .text(
            "Relayed for other nodes since they started: \(Format.size(total))")))
  }

  /// Merges equal links: both processes report a link, and there may be several between two processes.
  private static func mergingDuplicates(_ links: [DomainStatus.Link]) -> [DomainStatus.Link] {
    var joined: [DomainStatus.Link] = []
    var places: [[String]: Int] = [:]
    for link in links {
      let key = [link.kind] + [link.process, link.peer].sorted()
      if let place = places[key] {
        joined[place].byteCount = max(joined[place].byteCount, link.byteCount)
        joined[place].age = max(joined[place].age, link.age)
      } else {
        places[key] = joined.count
        joined.append(link)
      }
    }
    return joined
  }

  /// Columns that are aligned to the right.
  private static let numericColumns: Set<String> = ["Files", "Bytes", "Age"]

  private func table(_ title: String, _ heads: [String], _ rows: [HTML]) -> HTML {
    let head = HTML(
      "tr", [:],
      .all(
        heads.map { title in
          HTML("th", ["scope": "col", "class": Self.numericColumns.contains(title) ? "number" : nil], .text(title))
        }))
    return HTML(
      "section", [:], HTML("h2", [:], .text(title)),
      rows.isEmpty ? .none : HTML("table", [:], HTML("thead", [:], head), HTML("tbody", [:], .all(rows))))
  }
}
