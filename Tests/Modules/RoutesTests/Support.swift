// SPDX-License-Identifier: Apache-2.0

import Foundation
import Routes
import TestDomains
import Testing
import Trust

func service(_ name: String) -> Service {
  do {
    return try Service(name)
  } catch {
    Issue.record("\(name) is no service: \(error)")
    return .relay
  }
}

func process(_ text: String, _ services: [Service] = [.sector, .filesystem, .discovery], port: UInt16 = 7777)
  -> KnownProcess
{
  let address = try? NetworkAddress(host: "10.0.0.1", port: port)
  return KnownProcess(path: path(text), services: services, addresses: address.map { [$0] } ?? [])
}

extension RouteTime {
  static func seconds(_ count: Double) -> RouteTime { RouteTime(nanoseconds: Int64(count * 1e9)) }
}

func route(_ processes: [String], until seconds: Double = 30) -> Route {
  Route(processes: processes.map { process($0) }, expiry: .seconds(seconds))
}

/// Holds a trie in a class, because expectations cannot change values.
final class TestTrie {
  private var trie: RouteTrie

  init(limits: RouteLimits = RouteLimits()) {
    self.trie = RouteTrie(limits: limits)
  }

  var count: Int { self.trie.count }
  var byteCount: Int { self.trie.byteCount }

  @discardableResult
  func insert(_ route: Route, for service: Service?, at scope: TreePath, now: RouteTime) -> Bool {
    self.trie.insert(route, for: service, at: scope, now: now)
  }

  func lookup(_ service: Service?, at scope: TreePath, now: RouteTime) -> RouteMatch? {
    self.trie.longestPrefixMatch(service, at: scope, now: now)
  }

  func all(_ service: Service?, towards scope: TreePath, now: RouteTime) -> [RouteMatch] {
    self.trie.all(service, towards: scope, now: now)
  }

  func scopes(_ service: Service?, towards scope: TreePath, now: RouteTime) -> [TreePath] {
    self.trie.scopes(service, towards: scope, now: now)
  }

  func exact(_ service: Service?, at scope: TreePath, now: RouteTime) -> RouteMatch? {
    self.trie.exact(service, at: scope, now: now)
  }

  func nearest(_ service: Service?, at scope: TreePath, now: RouteTime) -> RouteMatch? {
    self.trie.nearestIfCertain(service, at: scope, now: now)
  }

  func list(count: Int, now: RouteTime) -> [KnownRoute] { self.trie.list(count: count, now: now) }
  func drop(_ service: Service?, at scope: TreePath) { self.trie.dropSingleRoute(service, at: scope) }
  func dropAll(at scope: TreePath) { self.trie.dropAll(at: scope) }
  func drop(process: TreePath) { self.trie.removeFromRoutes(process: process) }
  func removeExpired(now: RouteTime) { self.trie.removeExpired(now: now) }
}
