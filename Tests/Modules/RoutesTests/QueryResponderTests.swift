// SPDX-License-Identifier: Apache-2.0

import Routes
import TestDomains
import Testing
import Trust

/// The data of a cluster. Counts how often it is read.
private final class CountingView: ClusterView {
  let home: TreePath
  let directories: [TreePath: [KnownProcess]]
  private(set) var lookups: [TreePath] = []

  init(home: String, _ directories: [String: [KnownProcess]]) {
    self.home = path(home)
    self.directories = Dictionary(uniqueKeysWithValues: directories.map { (path($0.key), $0.value) })
  }

  func processes(in directory: TreePath) -> [KnownProcess] {
    self.lookups.append(directory)
    return self.directories[directory] ?? []
  }
}

private let mail = try? Service("mail")
private let all = QueryAnswerRights(mayRead: true, mayFollow: true)
private let principal = QueryAnswerRights(mayRead: false, mayFollow: true)
private let stranger = QueryAnswerRights(mayRead: false, mayFollow: false)

@Suite("Answers to queries")
struct QueryResponderTests {
  /// The root cluster, with two delegated directories and a program. One of them stores data on machines that must not
  /// read it.
  private let root = CountingView(
    home: "/",
    [
      "/": [process("/n1"), process("/n2", [.sector, .filesystem] + [mail].compactMap(\.self))],
      "/a": [process("/a/n1"), process("/a/n2", [.sector])],
      "/vault": [process("/vault/n1", [.sector])],
      "/apps": [process("/apps/thumbs", [.relay])],
    ])
  /// The cluster of /a, with copies of its members' credentials and a delegated directory of its own.
  private let site = CountingView(
    home: "/a",
    ["/a": [process("/a/n1"), process("/a/n2", [.sector])], "/a/b": [process("/a/b/n1")]])

  private func outcome(
    _ kind: FindKind, _ service: Service?, _ scope: String, at view: CountingView, _ rights: QueryAnswerRights = all
  ) -> LocalQueryOutcome {
    QueryResponder(view).outcome(of: FindQuery(kind: kind, service: service, scope: path(scope)), rights: rights)
  }

  private func found(_ outcome: LocalQueryOutcome) -> [String]? {
    guard case .answer(.found(let found)) = outcome else { return nil }
    return found.processes.map(\.path.description)
  }

  private func redirect(_ outcome: LocalQueryOutcome) -> Redirect? {
    guard case .answer(.redirect(let redirect)) = outcome else { return nil }
    return redirect
  }

  @Test("A cluster answers for the directories that it stores")
  func own() {
    #expect(self.found(self.outcome(.contained, .filesystem, "/", at: root)) == ["/n1", "/n2"])
    #expect(self.found(self.outcome(.contained, mail, "/", at: root)) == ["/n2"])
    #expect(self.found(self.outcome(.contained, nil, "/apps", at: root)) == ["/apps/thumbs"])
    #expect(self.found(self.outcome(.contained, .filesystem, "/nothing/here", at: root)) == [])
    #expect(self.found(self.outcome(.nearest, .filesystem, "/nothing/here", at: root)) == ["/n1", "/n2"])
    #expect(self.found(self.outcome(.nearest, .relay, "/apps/x", at: root)) == ["/apps/thumbs"])
  }

  @Test("Every node hosts relay and discovery, but a program only if its credential says so")
  func servicesOfEveryNode() throws {
    let view = CountingView(
      home: "/",
      [
        "/": [process("/gateway", [.filesystem]), process("/storage", [.sector])],
        "/apps": [process("/apps/thumbs", [try Service("thumbs")])],
      ])
    for (service, nodes) in [(Service.relay, ["/gateway"]), (.discovery, ["/gateway", "/storage"])] {
      #expect(self.found(self.outcome(.contained, service, "/", at: view)) == nodes)
      #expect(self.found(self.outcome(.nearest, service, "/apps/x", at: view)) == nodes)
    }
    #expect(self.found(self.outcome(.contained, .filesystem, "/", at: view)) == ["/gateway"])
  }

  @Test("Both the cluster above and its own cluster answer for a delegated directory itself")
  func delegated() {
    for view in [root, site] {
      #expect(self.found(self.outcome(.contained, .sector, "/a", at: view)) == ["/a/n1", "/a/n2"])
      #expect(self.found(self.outcome(.nearest, .filesystem, "/a", at: view)) == ["/a/n1"])
    }
  }

  @Test("Below a delegated directory, the answer redirects to those of its processes that can answer")
  func below() {
    let redirect = self.redirect(self.outcome(.nearest, mail, "/a/b/c", at: root))
    #expect(redirect?.directory == path("/a"))
    #expect(redirect?.processes.map(\.path.description) == ["/a/n1"])
    #expect(redirect?.nearestAboveIfReported?.processes.map(\.path.description) == ["/n2"])
    #expect(self.redirect(self.outcome(.contained, nil, "/a/b/c", at: site))?.directory == path("/a/b"))
    #expect(self.redirect(self.outcome(.contained, nil, "/a/b", at: site)) == nil)
    // None of these processes can read the data. The redirect names them anyway.
    #expect(self.redirect(self.outcome(.contained, nil, "/vault/x", at: root))?.processes.count == 1)
  }

  @Test("The answer names the nearest process above, none, or nothing if the caller may not know")
  func nearestAbove() {
    let inA = self.redirect(self.outcome(.nearest, .filesystem, "/a/x", at: root))
    #expect(inA?.nearestAboveIfReported?.directory == path("/a"))
    let nobody = self.redirect(self.outcome(.nearest, mail, "/a/b/x", at: site))
    #expect(nobody?.nearestAboveIfReported == .empty(for: .seconds(2)))
    let untold = self.redirect(self.outcome(.nearest, .relay, "/a/x", at: root, principal))
    #expect(untold != nil && untold?.nearestAboveIfReported == nil)
    #expect(self.redirect(self.outcome(.contained, .relay, "/a/x", at: root))?.nearestAboveIfReported == nil)
  }

  @Test("A cluster does not answer for directories outside its home")
  func above() {
    for scope in ["/", "/b", "/apps", "/ab"] {
      #expect(self.outcome(.contained, nil, scope, at: site) == .parent)
      #expect(self.outcome(.nearest, nil, scope, at: site, stranger) == .parent)
    }
  }

  @Test("A refusal is the same and needs the same work, whether or not a process exists")
  func refusal() {
    for kind in [FindKind.contained, .nearest] {
      var work: Set<[Int]> = []
      for scope in ["/apps/x", "/nobody/x", "/nothing/at-all"] {
        for service in [Service.relay, .discovery] {
          for rights in [all, principal, stranger] {
            let view = CountingView(home: "/", ["/apps": [process("/apps/t", [.relay])], "/nobody": []])
            let outcome = self.outcome(kind, service, scope, at: view, rights)
            if rights != all { #expect(outcome == .denied) }
            work.insert(view.lookups.map(\.depth))
          }
        }
      }
      // The work is the same for every scope, query and caller.
      #expect(work.count == 1)
    }
    #expect(self.outcome(.contained, nil, "/a/x", at: root, stranger) == .denied)
  }

  @Test("For a credential file, the answer names the cluster that stores its directory")
  func credentials() {
    let (rootAnswer, siteAnswer) = (QueryResponder(root), QueryResponder(site))
    for path in ["/owner", "/n1", "/a", "/a/n1", "/people/ann", "/"] {
      #expect(rootAnswer.location(ofCredential: TestDomains.path(path)) == .here, "\(path)")
    }
    guard case .redirect(let redirect) = rootAnswer.location(ofCredential: path("/a/people/ann")) else {
      Issue.record("no redirect")
      return
    }
    #expect(redirect.directory == path("/a"))
    #expect(siteAnswer.location(ofCredential: path("/a/people/ann")) == .here)
    #expect(siteAnswer.location(ofCredential: path("/a/n1")) == .here)
    #expect(siteAnswer.location(ofCredential: path("/a/b/n1")) == .here)
    #expect(siteAnswer.location(ofCredential: path("/owner")) == .parent)
    #expect(siteAnswer.location(ofCredential: path("/a")) == .parent)
    #expect(siteAnswer.location(ofCredential: path("/")) == .parent)
  }

  @Test("The answer stops at the deepest delegated directory that the cluster knows")
  func boundary() {
    #expect(QueryResponder(root).deepestDelegatedDirectory(of: path("/a/b/c")) == path("/a"))
    #expect(QueryResponder(root).deepestDelegatedDirectory(of: path("/a")) == path("/a"))
    #expect(QueryResponder(root).deepestDelegatedDirectory(of: path("/apps/x")) == nil)
    #expect(QueryResponder(root).deepestDelegatedDirectory(of: path("/")) == nil)
    #expect(QueryResponder(site).deepestDelegatedDirectory(of: path("/a/x")) == nil)
    #expect(QueryResponder(site).deepestDelegatedDirectory(of: path("/a/b/c")) == path("/a/b"))
    #expect(QueryResponder(site).deepestDelegatedDirectory(of: path("/b")) == nil)
  }
}

@Suite("Concurrent equal queries")
struct QueryTableTests {
  @Test("Equal queries are sent once, and all waiting callers get the result in order")
  func coalescing() {
    var table = QueryTable<String, Int>()
    let roles = [("a", 1), ("a", 2), ("b", 3), ("a", 4)].map { table.join($0.0, as: $0.1) }
    #expect(roles == [.lead, .wait, .lead, .wait])
    let waiters = table.finish("a")
    #expect(waiters == [2, 4])
    #expect(table.queryCount == 1 && table.waiterCount == 0)
    let again = table.join("a", as: 5)
    #expect(again == .lead)
  }

  @Test("Queries beyond the limits are refused")
  func limits() {
    var table = QueryTable<String, Int>(queryCountMax: 2, waiterCountMax: 1)
    let roles = [("a", 1), ("b", 2), ("c", 3), ("a", 4), ("b", 5)].map { table.join($0.0, as: $0.1) }
    #expect(roles == [.lead, .lead, .full, .wait, .full])
    _ = table.finish("a")
    let role = table.join("c", as: 6)
    #expect(role == .lead)
  }

  @Test("A query continues without cancelled callers")
  func leaving() {
    var table = QueryTable<String, Int>()
    for waiter in 1...3 { _ = table.join("a", as: waiter) }
    let left = table.leave("a") { $0 == 2 }
    let gone = table.leave("a") { $0 == 2 }
    #expect(left == 2 && gone == nil)
    let waiters = table.finish("a")
    #expect(waiters == [3])
    #expect(table.waiterCount == 0)
  }
}
