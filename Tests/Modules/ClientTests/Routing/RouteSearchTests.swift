// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Routes
import TestDomains
import TestSupport
import Testing
import Transport
import Trust

private func redirection(_ directory: String, path: String? = nil) throws -> Redirection {
  Redirection(
    directory: try TreePath(parsing: directory), processes: [], lifetime: .seconds(30),
    path: try path.map { try TreePath(parsing: $0) })
}

@Suite("Errors that redirect")
struct RedirectingErrorTests {
  private func error(_ reason: BlocktreeError.Reason, directory: String = "/site-b") -> BlocktreeError {
    BlocktreeError(
      code: .failedPrecondition, reason: reason, message: "",
      metadata: ["directory": directory, "lifetime_ms": "2500", "processes": "/site-b/nas1=10.0.0.1:7001"])
  }

  @Test("Redirects are parsed, and other errors are not")
  func reading() throws {
    let read = try #require(try Redirection(self.error(.redirected)))
    #expect(read.directory == path("/site-b") && read.processes.map(\.path) == [path("/site-b/nas1")])
    #expect(try Redirection(self.error(.notLeader)) == nil)
  }

  @Test("A redirect that breaks a rule is a malformed answer")
  func malformed() {
    let error = #expect(throws: BlocktreeError.self) { try Redirection(self.error(.redirected, directory: "/site-c")) }
    #expect(error?.reason == .malformedAnswer && error?.metadata["field"] == "processes")
  }
}

@Suite("Routes of a client")
struct ClientRoutesTests {
  private let now = RouteTime(nanoseconds: 1_000_000_000_000)

  @Test("The longest unexpired prefix of a path is used")
  func prefix() {
    var routes = ClientRoutes([.root])
    routes.learn(path("/a"), for: .seconds(10), self.now)
    routes.learn(path("/a/b/c"), for: .seconds(2), self.now)
    let all = routes.directories(above: path("/a/b/c/d"), self.now)
    #expect(all.fresh.map(\.description) == ["/a/b/c", "/a", "/"] && all.expired.isEmpty)
    let later = routes.directories(above: path("/a/b/c/d"), self.now + .seconds(2))
    #expect(later.fresh.map(\.description) == ["/a", "/"] && later.expired.map(\.description) == ["/a/b/c"])
    #expect(routes.directories(above: path("/ab"), self.now).fresh == [.root])
    #expect(routes.directories(above: path("/a"), self.now).fresh.first?.description == "/a")
  }

  @Test("The number of routes is limited: unused ones are dropped, the profile's never")
  func bound() {
    var routes = ClientRoutes([.root, path("/home")])
    var learned: [TreePath] = []
    for number in 0..<3000 {
      let directory = path("/r\(number)")
      routes.learn(directory, for: .seconds(10), self.now)
      routes.markRecentlyUsed(path("/r0"), self.now)
      learned.append(directory)
      #expect(routes.byteCount <= ClientRoutes.byteCountMax)
    }
    let count = learned.count { routes.contains($0) }
    #expect(count > 200 && count < 1500)
    for kept in ["/", "/home", "/r0", "/r2999"] { #expect(routes.contains(path(kept)), "\(kept)") }
    #expect(!routes.contains(path("/r1")))
    #expect(routes.directories(above: path("/r0/x"), self.now).fresh.first?.description == "/r0")
  }

  @Test("Routes of the profile stay after any failure")
  func permanent() {
    var routes = ClientRoutes([path("/site-b")])
    routes.learn(path("/site-b"), for: .zero, self.now)
    routes.drop(path("/site-b"))
    #expect(routes.directories(above: path("/site-b/x"), self.now).fresh.map(\.description) == ["/site-b"])
    routes.correctProfileDirectory(path("/site-b"), to: path("/site-c"))
    #expect(!routes.contains(path("/site-b")) && routes.directoryForPathlessCalls.description == "/site-c")
  }
}

@Suite("The search for a path's cluster")
struct RouteSearchTests {
  private let now = RouteTime(nanoseconds: 1_000_000_000_000)

  private func routes(_ permanent: [String], _ learned: [String] = [], expired: [String] = []) -> ClientRoutes {
    var routes = ClientRoutes(permanent.map { path($0) })
    for text in learned { routes.learn(path(text), for: .seconds(10), self.now) }
    for text in expired { routes.learn(path(text), for: .zero, self.now) }
    return routes
  }

  private func step(_ directory: String, isPatient: Bool) -> RouteSearch.ClusterToAsk? {
    RouteSearch.ClusterToAsk(directory: path(directory), isPatient: isPatient)
  }

  @Test("The search starts at the longest known prefix, and waits there if it is the only one")
  func beginning() throws {
    let search = RouteSearch(path("/site-b/x"))
    #expect(search.next(in: self.routes(["/"]), self.now) == self.step("/", isPatient: true))
    #expect(
      search.next(in: self.routes(["/"], ["/site-b"]), self.now) == self.step("/site-b", isPatient: false))
    #expect(
      search.next(in: self.routes(["/"], expired: ["/site-b"]), self.now) == self.step("/", isPatient: false))
    #expect(search.next(in: self.routes([]), self.now) == nil)
  }

  @Test("Names belong to the directory above, and credentials of a cluster's processes to the cluster above")
  func levels() throws {
    let routes = self.routes(["/"], ["/site-b", "/site-b/deep"])
    for (text, levels, expected) in [
      ("/site-b", 0, "/site-b"), ("/site-b", 1, "/"), ("/site-b/x", 1, "/site-b"), ("/site-b/deep", 1, "/site-b"),
      ("/site-b/nas1", 2, "/"), ("/site-b/deep/nas1", 2, "/site-b"), ("/site-b/people/eve", 2, "/site-b"),
      ("/", 2, "/"),
    ] {
      let step = RouteSearch(path(text), levels: levels).next(in: routes, self.now)
      #expect(step?.directory.description == expected, "\(text)")
    }
  }

  @Test("Redirects downwards lead to longer prefixes of the path")
  func downwards() throws {
    var search = RouteSearch(path("/a/b/c"))
    try search.redirected(try redirection("/a"), by: .root)
    #expect(search.next(in: self.routes(["/"]), self.now) == self.step("/a", isPatient: true))
    try search.redirected(try redirection("/a/b"), by: path("/a"))
    #expect(search.next(in: self.routes(["/"]), self.now)?.directory.description == "/a/b")
    #expect(throws: BlocktreeError.self) { try search.redirected(try redirection("/a/b"), by: path("/a/b")) }
    var other = RouteSearch(path("/a/b/c"))
    try other.redirected(try redirection("/a/b"), by: .root)
    // Not a prefix, beside the path, and back to the same directory.
    for wrong in ["/a/b/d", "/x", "/", "/a/b/c/d"] {
      var copy = other
      let error = #expect(throws: BlocktreeError.self, "\(wrong)") {
        try copy.redirected(try redirection(wrong), by: path("/a/b"))
      }
      #expect(error?.reason == .redirected && error?.metadata["hop"] == "2" && error?.metadata["from"] == "/a/b")
      #expect(error?.metadata["directory"] == wrong && error?.metadata["path"] == "/a/b/c")
    }
  }

  @Test("A process beside the path redirects upwards, then the search goes down")
  func upwards() throws {
    var search = RouteSearch(path("/site-c/x"))
    let routes = self.routes(["/site-b/deep"])
    #expect(search.next(in: routes, self.now) == self.step("/site-b/deep", isPatient: true))
    try search.redirected(try redirection("/site-b"), by: path("/site-b/deep"))
    try search.redirected(try redirection("/"), by: path("/site-b"))
    try search.redirected(try redirection("/site-c"), by: .root)
    #expect(search.next(in: routes, self.now)?.directory.description == "/site-c")
    #expect(throws: BlocktreeError.self) { try search.redirected(try redirection("/"), by: path("/site-c")) }
  }

  @Test("A deeper cluster can redirect upwards once more")
  func upwardsAfterwards() throws {
    var search = RouteSearch(path("/a/b"))
    try search.redirected(try redirection("/a/b"), by: .root)
    try search.redirected(try redirection("/a"), by: path("/a/b"))
    #expect(search.next(in: self.routes(["/"]), self.now)?.directory.description == "/a")
    #expect(throws: BlocktreeError.self) { try search.redirected(try redirection("/a/b"), by: path("/a")) }
    #expect(throws: BlocktreeError.self) { try search.redirected(try redirection("/"), by: path("/a")) }
  }

  @Test("The search continues with the target of symbolic links")
  func links() throws {
    var search = RouteSearch(path("/site-b/link/x"))
    try search.redirected(try redirection("/", path: "/y/x"), by: path("/site-b"))
    #expect(search.path.description == "/y/x" && search.original.description == "/site-b/link/x")
    try search.redirected(try redirection("/site-b", path: "/site-b/z/x"), by: .root)
    try search.redirected(try redirection("/site-b/z"), by: path("/site-b"))
    #expect(search.next(in: self.routes(["/"]), self.now)?.directory.description == "/site-b/z")
  }

  @Test("A redirecting process cannot lead a change out of its own directory")
  func confined() throws {
    for wrong in ["/y/x", "/site-bb/x", "/"] {
      var search = RouteSearch(path("/site-b/link/x"), isConfined: true)
      let error = #expect(throws: BlocktreeError.self, "\(wrong)") {
        try search.redirected(try redirection("/", path: wrong), by: path("/site-b"))
      }
      #expect(error?.code == .failedPrecondition && error?.reason == .redirected)
      #expect(error?.message == "a symbolic link leads out of /site-b, to \(wrong): name that path itself")
      #expect(search.path == search.original)
    }
    var search = RouteSearch(path("/site-b/link/x"), isConfined: true)
    try search.redirected(try redirection("/site-b/z", path: "/site-b/z/x"), by: path("/site-b"))
    #expect(search.path.description == "/site-b/z/x")
    // The originally requested path was not chosen by any process.
    var upwards = RouteSearch(path("/home/x"), isConfined: true)
    try upwards.redirected(try redirection("/", path: "/home/x"), by: path("/site-b"))
    #expect(upwards.path == upwards.original)
  }

  @Test("The cluster above is asked if no process is reachable, and the second failure causes a pause")
  func unreachable() throws {
    var search = RouteSearch(path("/site-b/x"))
    var routes = self.routes(["/"], ["/site-b"])
    let first = try #require(search.next(in: routes, self.now))
    let goesOn1 = search.failed(first)
    #expect(goesOn1)
    routes.drop(first.directory)
    #expect(search.next(in: routes, self.now) == self.step("/", isPatient: true))
    try search.redirected(try redirection("/site-b"), by: .root)
    routes.learn(first.directory, for: .seconds(30), self.now)
    let again = try #require(search.next(in: routes, self.now))
    #expect(again == self.step("/site-b", isPatient: true))
    let goesOn2 = search.failed(again)
    #expect(!goesOn2)
  }

  @Test("An expired route is used if no process above is reachable")
  func cutOff() throws {
    var search = RouteSearch(path("/site-b/x"))
    let routes = self.routes(["/"], expired: ["/site-b"])
    let first = try #require(search.next(in: routes, self.now))
    #expect(first == self.step("/", isPatient: false))
    let goesOn3 = search.failed(first)
    #expect(goesOn3)
    let second = try #require(search.next(in: routes, self.now))
    #expect(second == self.step("/site-b", isPatient: false))
    let goesOn4 = search.failed(second)
    #expect(goesOn4)
    #expect(search.next(in: routes, self.now)?.waitsIfUnreachable == true)
  }

  @Test("The search ends with any sequence of answers")
  func termination() throws {
    var random = SeededRandom()
    let names = ["a", "b"]
    func anyPath() throws -> TreePath {
      try TreePath(
        (0..<Int.random(in: 0...4, using: &random)).map { _ in
          try PathComponent(names.randomElement(using: &random) ?? "a")
        })
    }
    for _ in 0..<2000 {
      var search = RouteSearch(try anyPath())
      var (asked, hopCount) = (try anyPath(), 0)
      let hasLinks = Bool.random(using: &random)
      do {
        while true {
          let next = Redirection(
            directory: try anyPath(), processes: [], lifetime: .zero,
            path: hasLinks && Bool.random(using: &random) ? try anyPath() : nil)
          try search.redirected(next, by: asked)
          asked = next.directory
          hopCount += 1
          // Without links, the longest way is up the whole depth and down again, twice.
          guard hopCount <= (hasLinks ? RedirectDirection.redirectCountMax : 20) else { break }
        }
        Issue.record("It does not end; seed \(random.seed)")
      } catch let error as BlocktreeError {
        #expect(error.reason == .redirected, "seed \(random.seed)")
      }
    }
  }
}

@Suite("Operations on two names")
struct PathPairTests {
  private func check(_ first: String, _ second: String, to directory: String, by asked: String, path: String? = nil)
    throws
  {
    var metadata = ["directory": directory, "lifetime_ms": "1000"]
    metadata["path"] = path
    let error = BlocktreeError(code: .failedPrecondition, reason: .redirected, message: "", metadata: metadata)
    let paths = PathPair(try TreePath(parsing: first), try TreePath(parsing: second))
    try paths.checkRedirect(error, by: try TreePath(parsing: asked))
  }

  @Test("The request goes to the nearest directory above both names")
  func common() {
    for (first, second, expected) in [
      ("/a/b/c", "/a/b/d", "/a/b"), ("/a/b", "/a/b/d", "/a"), ("/a", "/b", "/"), ("/a/b", "/ab/c", "/"),
      ("/", "/a", "/"),
    ] { #expect(PathPair(path(first), path(second)).commonAncestor.description == expected) }
  }

  @Test("Only a redirect that covers both names is followed")
  func redirects() throws {
    try self.check("/s/a", "/s/b", to: "/s", by: "/")
    try self.check("/s/a/x", "/s/b/x", to: "/", by: "/s")
    for (first, second, directory) in [("/s/a", "/t", "/s"), ("/s/a/x", "/s/b", "/s/a"), ("/t", "/s/b", "/s")] {
      let error = #expect(throws: BlocktreeError.self) { try self.check(first, second, to: directory, by: "/") }
      #expect(error?.reason == .crossGeneration)
    }
    #expect(throws: PathPair.SymbolicLinkRedirect.self) {
      try self.check("/s/a", "/l/b", to: "/s", by: "/", path: "/s/b")
    }
    let error = #expect(throws: BlocktreeError.self) {
      try self.check("/s/a", "/s/l/b", to: "/", by: "/s", path: "/home/b")
    }
    #expect(error?.reason == .redirected && error?.message.contains("/home/b") == true)
  }
}
