// SPDX-License-Identifier: Apache-2.0

import Routes
import TestDomains
import Testing
import Trust

/// A search with its route table, and prepared answers of each directory's processes.
private final class Search {
  var routeTable: RouteTable
  var finder: ProcessSearch
  var now = RouteTime.seconds(100)
  /// The answer of a directory's processes to a query; nil if they are unreachable.
  var answers: (_ directory: TreePath, _ query: FindQuery) -> ProcessSearch.Event?
  private(set) var asked: [TreePath] = []

  init(
    _ query: FindQuery, routeTable: RouteTable = .startingAtRoot,
    answers: @escaping (TreePath, FindQuery) -> ProcessSearch.Event?
  ) {
    self.routeTable = routeTable
    self.finder = ProcessSearch(query)
    self.answers = answers
  }

  /// Runs the search to its end.
  func run(here: (FindQuery) -> FindAnswer? = { _ in nil }) -> ProcessSearch.Outcome {
    self.asked = []
    var step = self.finder.firstStep(&self.routeTable, now: self.now, here: here)
    for _ in 0..<1_000 {
      switch step {
      case .finished(let outcome): return outcome
      case .ask(let process, let query):
        self.asked.append(process.path)
        let event = self.answers(process.path.parent ?? .root, query) ?? .unreachable
        step = self.finder.nextStep(event, &self.routeTable, now: self.now, here: here)
      }
    }
    Issue.record("no end")
    return .responsibleProcessFound
  }
}

extension RouteTable {
  fileprivate static var startingAtRoot: RouteTable {
    var routeTable = RouteTable()
    routeTable.setStaticRoute([process("/n1")], of: .root)
    return routeTable
  }
}

private func members(of directory: String) -> [KnownProcess] {
  ["n1", "n2"].map { process(directory == "/" ? "/\($0)" : "\(directory)/\($0)") }
}

private func redirect(_ directory: String, nearestAbove: MatchingProcesses? = nil) -> ProcessSearch.Event {
  .answered(
    .redirect(
      Redirect(
        directory: path(directory), processes: members(of: directory), lifetime: .seconds(30),
        nearestAbove: nearestAbove)))
}

private func found(_ directory: String, _ lifetime: Duration = .seconds(30)) -> MatchingProcesses {
  MatchingProcesses(directory: path(directory), processes: members(of: directory), lifetime: lifetime)
}

private func nobody() -> ProcessSearch.Event { .answered(.found(.empty(for: .seconds(2)))) }

private func contained(_ scope: String, _ service: Service? = .filesystem) -> FindQuery {
  FindQuery(kind: .contained, service: service, scope: path(scope))
}

private func nearest(_ scope: String, _ service: Service? = .filesystem) -> FindQuery {
  FindQuery(kind: .nearest, service: service, scope: path(scope))
}

@Suite("The search for processes")
struct ProcessSearchTests {
  /// Delegated directories, each one inside the previous.
  private let delegated = ["/a", "/a/b", "/a/b/c", "/a/b/c/d"]

  /// The answer of these clusters, each of which knows the one directly below.
  private func answer(_ directory: TreePath, _ query: FindQuery) -> ProcessSearch.Event? {
    let next = self.delegated.first {
      path($0).depth == directory.depth + 1 && path($0).isSameOrAncestor(of: query.scope)
    }
    if let next, path(next) != query.scope { return redirect(next) }
    return .answered(.found(found(query.scope.description)))
  }

  @Test("A first search takes one round trip per delegation, and a cached one takes none")
  func roundTrips() {
    let search = Search(contained("/a/b/c/d"), answers: self.answer)
    #expect(search.run() == .found(found("/a/b/c/d")))
    #expect(search.asked.map(\.description) == ["/n1", "/a/n1", "/a/b/n1", "/a/b/c/n1"])
    #expect(search.finder.roundTripCount == self.delegated.count)

    search.finder = ProcessSearch(contained("/a/b/c/d"))
    #expect(search.run() == .found(found("/a/b/c/d")))
    #expect(search.asked.isEmpty)
    guard case .remembered = search.finder.explanation.last else { Issue.record("says from where"); return }

    // A neighbouring directory is found at once through the cached route.
    search.finder = ProcessSearch(contained("/a/b/c/x"))
    _ = search.run()
    #expect(search.asked.map(\.description) == ["/a/b/c/n1"])

    search.now = search.now + .seconds(30)
    search.finder = ProcessSearch(contained("/a/b/c/d"))
    _ = search.run()
    #expect(search.asked.count == 4)
  }

  @Test("The search reports every step and redirect")
  func explanation() {
    let search = Search(contained("/a/b"), answers: self.answer)
    _ = search.run()
    #expect(
      search.finder.explanation.map(\.description) == [
        "begins in /, as given",
        "hop 0: asked /n1 (10.0.0.1:7777): filesystem contained in /a/b",
        "redirected to /a, 2 nodes",
        "hop 1: asked /a/n1 (10.0.0.1:7777): filesystem contained in /a/b",
        "found: 2 in /a/b",
      ])
  }

  @Test("Redirects that lead back, aside or no further are ignored", arguments: ["/", "/a", "/x", "/a/x", "/a/bb"])
  func noProgress(directory: String) {
    let search = Search(contained("/a/b/c/d")) { from, _ in from.isRoot ? redirect("/a") : redirect(directory) }
    #expect(search.run() == .failed(.noProgress(from: path("/a"), to: path(directory), hop: 1)))
    #expect(search.asked.count == 2)
  }

  @Test("A search fails after 64 redirects")
  func tooLong() {
    let deep = "/" + (0..<100).map { "d\($0)" }.joined(separator: "/")
    let search = Search(contained(deep)) { from, query in
      redirect(query.scope.prefix(depth: from.depth + 1)?.description ?? "/")
    }
    #expect(search.run() == .failed(.limitExceeded))
    #expect(search.asked.count == 65)
    #expect(search.finder.hopCount == 64)
  }

  @Test("The search climbs until it is above the scope, and not again afterwards")
  func climbing() {
    var routeTable = RouteTable(home: path("/x/y"))
    routeTable.setParentCluster(members(of: "/x"), of: path("/x"))
    let search = Search(contained("/a/b"), routeTable: routeTable) { from, query in
      switch from.description {
      case "/x": redirect("/")
      case "/": redirect("/a")
      default: .answered(.found(found(query.scope.description)))
      }
    }
    #expect(search.run() == .found(found("/a/b")))
    #expect(search.asked.map(\.description) == ["/x/n1", "/n1", "/a/n1"])

    let lost = Search(contained("/a/b"), routeTable: routeTable) { from, _ in
      from.isRoot ? redirect("/x") : redirect("/")
    }
    #expect(lost.run() == .failed(.noProgress(from: .root, to: path("/x"), hop: 1)))
  }

  @Test("A redirect to processes outside their claimed directory is ignored")
  func foreignProcesses() {
    let search = Search(contained("/a/b")) { from, query in
      guard from.isRoot else { return .answered(.found(found(query.scope.description))) }
      let processes = [process("/evil/n1"), process("/a/sub/n1"), process("/a/n2")]
      return .answered(.redirect(Redirect(directory: path("/a"), processes: processes, lifetime: .seconds(30))))
    }
    #expect(search.run() == .found(found("/a/b")))
    #expect(search.asked.map(\.description) == ["/n1", "/a/n2"])
  }

  @Test("An answer with impossible processes is ignored")
  func impossibleAnswers() {
    for claim in [
      found("/a/x"), found("/b"), found("/"),
      MatchingProcesses(directory: path("/a/b"), processes: [process("/elsewhere/n1")], lifetime: .seconds(30)),
    ] {
      let search = Search(nearest("/a/b/c")) { from, _ in from.isRoot ? redirect("/a") : .answered(.found(claim)) }
      #expect(search.run() == .failed(.unreachable(path("/a"), hop: 1)), "\(claim)")
      #expect(search.asked.map(\.description) == ["/n1", "/a/n1", "/a/n2"])
      #expect(search.routeTable.lookUpCache(nearest("/a/b/c"), now: search.now) == nil)
    }
  }

  @Test("If a process is unreachable, another one of its directory is asked, and a failure names the directory")
  func failures() {
    var reachable: Set<String> = ["/n1", "/a/n2"]
    let search = Search(contained("/a/b")) { _, _ in nil }
    search.answers = { [unowned search] directory, query in
      guard reachable.contains(search.asked.last?.description ?? "") else { return nil }
      return directory.isRoot ? redirect("/a") : .answered(.found(found(query.scope.description)))
    }
    #expect(search.run() == .found(found("/a/b")))
    #expect(search.asked.map(\.description) == ["/n1", "/a/n1", "/a/n2"])

    // The failed process is no longer cached. If the other one fails, too, the root cluster is asked for more.
    reachable = ["/n1"]
    search.finder = ProcessSearch(contained("/a/x"))
    #expect(search.run() == .failed(.unreachable(path("/a"), hop: 1)))
    #expect(search.asked.map(\.description) == ["/a/n2", "/n1", "/a/n1"])
  }

  @Test("If no cached process is reachable, the search starts further up")
  func fallback() {
    var routeTable = RouteTable.startingAtRoot
    let old = Redirect(directory: path("/a"), processes: [process("/a/old")], lifetime: .seconds(30))
    routeTable.cache(old, now: .seconds(100))
    let search = Search(contained("/a/b"), routeTable: routeTable) { _, _ in nil }
    search.answers = { [unowned search] directory, query in
      if search.asked.last == path("/a/old") { return nil }
      return directory.isRoot ? redirect("/a") : .answered(.found(found(query.scope.description)))
    }
    #expect(search.run() == .found(found("/a/b")))
    #expect(search.asked.map(\.description) == ["/a/old", "/n1", "/a/n1"])
  }

  @Test("A refusal ends the search")
  func denied() {
    let search = Search(contained("/a/b")) { from, _ in from.isRoot ? redirect("/a") : .denied }
    #expect(search.run() == .denied(by: path("/a/n1")))
    #expect(search.routeTable.lookUpCache(contained("/a/b"), now: search.now) == nil)
  }

  @Test("The nearest process above is returned if the deeper cluster knows none, with the shorter lifetime")
  func nearestAbove() {
    let search = Search(nearest("/a/x/y")) { from, _ in
      from.isRoot ? redirect("/a", nearestAbove: found("/")) : nobody()
    }
    #expect(search.run() == .found(found("/", .seconds(2))))
    #expect(search.asked.count == 2)
    #expect(search.routeTable.lookUpCache(nearest("/a/x/y"), now: search.now) == found("/", .seconds(2)))
    // From another directory, the way up is known up to the delegated directory.
    #expect(search.routeTable.lookUpCache(nearest("/a"), now: search.now) == found("/", .seconds(2)))
    #expect(search.routeTable.lookUpCache(nearest("/a/z"), now: search.now) == nil)
  }

  @Test("The search finds nothing only if all clusters on the way say so")
  func nobodyAnywhere() {
    let nobodyThere = MatchingProcesses.empty(for: .seconds(2))
    let search = Search(nearest("/a/b/x")) { from, _ in
      switch from.description {
      case "/": redirect("/a", nearestAbove: nobodyThere)
      case "/a": redirect("/a/b", nearestAbove: nobodyThere)
      default: nobody()
      }
    }
    #expect(search.run() == .found(.empty(for: .seconds(2))))
    #expect(search.asked.count == 3)
  }

  @Test("The cluster above is asked if the deeper one may not tell the nearest process")
  func notTold() {
    let search = Search(nearest("/a/b/x")) { from, query in
      switch (from.description, query.scope.description) {
      case ("/", "/"): .answered(.found(found("/")))
      case ("/", _): redirect("/a")
      case ("/a", "/a"): nobody()
      case ("/a", _): redirect("/a/b")
      default: nobody()
      }
    }
    #expect(search.run() == .found(found("/", .seconds(2))))
    // The processes of the directory above are cached by now. They answer for their own directory.
    #expect(search.asked.map(\.description) == ["/n1", "/a/n1", "/a/b/n1", "/a/n1", "/n1"])
    #expect(search.finder.explanation.contains(.wentUp(nearest("/a"))))
  }

  @Test("The search continues above the own cluster without a message to it")
  func ownCluster() {
    var routeTable = RouteTable(home: path("/a"))
    routeTable.setParentCluster(members(of: "/"), of: .root)
    let search = Search(nearest("/a/x", .relay), routeTable: routeTable) { _, query in
      .answered(
        .found(MatchingProcesses(directory: .root, processes: [process("/n1", [.relay])], lifetime: .seconds(30))))
    }
    let outcome = search.run { query in
      path("/a").isSameOrAncestor(of: query.scope) ? .found(.empty(for: .seconds(2))) : nil
    }
    guard case .found(let found) = outcome else { Issue.record("\(outcome)"); return }
    #expect(found.directory == .root)
    #expect(search.asked.map(\.description) == ["/n1"])
  }

  @Test("The own cluster is asked again if the cached processes are gone")
  func ownClusterKnowsBetter() {
    var routeTable = RouteTable(home: .root)
    routeTable.cache(
      Redirect(directory: path("/a"), processes: [process("/a/old")], lifetime: .seconds(30)), now: .seconds(100))
    let search = Search(contained("/a/b"), routeTable: routeTable) { _, _ in nil }
    search.answers = { [unowned search] _, query in
      search.asked.last == path("/a/old") ? nil : .answered(.found(found(query.scope.description)))
    }
    let outcome = search.run { _ in
      .redirect(Redirect(directory: path("/a"), processes: members(of: "/a"), lifetime: .seconds(30)))
    }
    #expect(outcome == .found(found("/a/b")))
    #expect(search.asked.map(\.description) == ["/a/old", "/a/n1"])
  }

  @Test("Possibly outdated answers are marked and not cached")
  func stale() {
    let search = Search(nearest("/a")) { _, _ in
      .answered(
        .found(MatchingProcesses(directory: .root, processes: members(of: "/"), lifetime: .seconds(30), isStale: true)))
    }
    guard case .found(let found) = search.run() else { Issue.record("nothing found"); return }
    #expect(found.mayBeStale)
    #expect(search.routeTable.lookUpCache(nearest("/a"), now: search.now) == nil)
  }

  @Test("A search for a credential file follows redirects until a cluster gives a definite answer")
  func credential() {
    let search = Search(contained("/")) { from, _ in from.isRoot ? redirect("/a") : .credentialAnswered }
    search.finder = ProcessSearch(credential: path("/a/people/ann"))
    #expect(search.run() == .responsibleProcessFound)
    #expect(search.asked.map(\.description) == ["/n1", "/a/n1"])
  }

  @Test("A search fails if no process is known at the start")
  func nobodyKnown() {
    let search = Search(contained("/a"), routeTable: RouteTable()) { _, _ in nil }
    #expect(search.run() == .failed(.nobodyKnown))
  }
}

@Suite("The route table")
struct RouteTableTests {
  private let now = RouteTime.seconds(100)

  private func routeTable() -> RouteTable {
    var routeTable = RouteTable(home: path("/a"))
    routeTable.setParentCluster(members(of: "/"), of: .root)
    return routeTable
  }

  @Test("For directories elsewhere, the table names the processes above and learns the route once")
  func unknown() {
    var routeTable = self.routeTable()
    let first = routeTable.answerAboutOtherCluster(nearest("/b/x/y"), mayRead: false, now: now)
    guard case .redirect(let redirect) = first.answer else { Issue.record("no redirect"); return }
    #expect(redirect.directory == .root)
    #expect(first.backgroundQuery == FindQuery(kind: .contained, service: nil, scope: path("/b/x/y")))
    #expect(routeTable.answerAboutOtherCluster(nearest("/b/z"), mayRead: false, now: now).backgroundQuery == nil)
    #expect(
      routeTable.answerAboutOtherCluster(nearest("/c"), mayRead: false, now: now).backgroundQuery?.scope == path("/c"))
    // The learning is abandoned after a while, in case the process that does it is gone.
    #expect(
      routeTable.answerAboutOtherCluster(nearest("/b/z"), mayRead: false, now: now + .seconds(5)).backgroundQuery != nil
    )
  }

  @Test("Cached answers have the remaining lifetime, and are refreshed before they expire")
  func remembered() {
    var routeTable = self.routeTable()
    routeTable.cache(Redirect(directory: path("/b"), processes: members(of: "/b"), lifetime: .seconds(30)), now: now)
    for (seconds, isRefreshed) in [(10, false), (16, true), (17, false)] {
      let elsewhere = routeTable.answerAboutOtherCluster(
        contained("/b/x"), mayRead: false, now: now + .seconds(seconds))
      guard case .redirect(let redirect) = elsewhere.answer else { Issue.record("no redirect"); return }
      #expect(redirect.directory == path("/b"))
      #expect(redirect.lifetime == .seconds(30 - seconds))
      #expect((elsewhere.backgroundQuery != nil) == isRefreshed)
    }
    let late = routeTable.answerAboutOtherCluster(contained("/b/x"), mayRead: false, now: now + .seconds(30)).answer
    guard case .redirect(let redirect) = late else { Issue.record("no redirect"); return }
    #expect(redirect.directory == .root)
  }

  @Test("Processes of the directories above are shown only to callers that may read them")
  func above() {
    var routeTable = self.routeTable()
    routeTable.cache(found("/"), of: contained("/"), upTo: .root, now: now)
    let told = routeTable.answerAboutOtherCluster(contained("/"), mayRead: true, now: now + .seconds(1)).answer
    #expect(told == .found(found("/", .seconds(29))))
    guard case .redirect = routeTable.answerAboutOtherCluster(contained("/"), mayRead: false, now: now).answer else {
      Issue.record("told")
      return
    }
  }

  @Test("Without known processes above, the table names none")
  func nothingAbove() {
    var routeTable = RouteTable(home: path("/a"))
    let elsewhere = routeTable.answerAboutOtherCluster(contained("/b"), mayRead: true, now: now)
    #expect(elsewhere.answer == nil && elsewhere.backgroundQuery == nil)
  }

  @Test("A directory that the cluster above serves itself is not looked up again for 30 seconds")
  func ownHands() {
    var routeTable = self.routeTable()
    guard let query = routeTable.answerAboutOtherCluster(nearest("/b/x"), mayRead: false, now: now).backgroundQuery
    else {
      Issue.record("nothing to learn")
      return
    }
    var finder = ProcessSearch(learning: query)
    _ = finder.firstStep(&routeTable, now: now)
    #expect(finder.nextStep(nobody(), &routeTable, now: now) == .finished(.responsibleProcessFound))
    let soon = routeTable.answerAboutOtherCluster(nearest("/b/y"), mayRead: false, now: now + .seconds(29))
    let other = routeTable.answerAboutOtherCluster(nearest("/c/y"), mayRead: false, now: now + .seconds(29))
    let late = routeTable.answerAboutOtherCluster(nearest("/b/y"), mayRead: false, now: now + .seconds(30))
    #expect(soon.backgroundQuery == nil && other.backgroundQuery != nil && late.backgroundQuery != nil)
  }

  @Test("Directories that the parent cluster stores do not count as running searches")
  func finishedLookups() {
    var routeTable = self.routeTable()
    for number in 0..<RouteTable.backgroundLookupCountMax {
      let answer = routeTable.answerAboutOtherCluster(nearest("/b\(number)/x"), mayRead: false, now: now)
      guard let query = answer.backgroundQuery else { Issue.record("nothing to learn"); return }
      var finder = ProcessSearch(learning: query)
      _ = finder.firstStep(&routeTable, now: now)
      #expect(finder.nextStep(nobody(), &routeTable, now: now) == .finished(.responsibleProcessFound))
    }
    #expect(routeTable.answerAboutOtherCluster(nearest("/c/x"), mayRead: false, now: now).backgroundQuery != nil)
  }

  @Test("Learning asks the cluster above once, and ends when the next cluster is known")
  func learning() {
    var routeTable = self.routeTable()
    guard let query = routeTable.answerAboutOtherCluster(nearest("/b/x"), mayRead: false, now: now).backgroundQuery
    else {
      Issue.record("nothing to learn")
      return
    }
    var finder = ProcessSearch(learning: query)
    guard case .ask(let process, _) = finder.firstStep(&routeTable, now: now) else {
      Issue.record("no question"); return
    }
    #expect(process.path.parent == .root)
    let event = redirect("/b")
    #expect(finder.nextStep(event, &routeTable, now: now) == .finished(.responsibleProcessFound))
    let answer = routeTable.answerAboutOtherCluster(nearest("/b/x"), mayRead: false, now: now)
    guard case .redirect(let redirect) = answer.answer else { Issue.record("no redirect"); return }
    #expect(redirect.directory == path("/b"))
    #expect(answer.backgroundQuery == nil)
  }
}
