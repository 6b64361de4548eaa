// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Support
internal import Trees
internal import Trust

/// Gives the clients of all logins of one domain the same ``NodeList``, and keeps it current and on the disk.
///
/// A client learns of new nodes only while it is used. Without this list, a login whose user stays away while the
/// domain's nodes are replaced would never find the domain again.
final class SharedNodes: Sendable {
  private struct State {
    var list: NodeList
    /// By the id of the login.
    var clients: [String: Client] = [:]
    /// For each cluster, the login that asks for its members. It stays the same, so that one connection is enough.
    var readers: [TreePath: String] = [:]
  }

  static let refreshInterval: Duration = .seconds(30)
  /// Leaves time to try several addresses that no longer answer.
  private static let readTimeout: Duration = .seconds(15)

  private let path: String
  private let note: @Sendable (String) -> Void
  private let state: Mutex<State>
  /// Locked during a write.
  private let file: Mutex<(saved: NodeList, hasFailed: Bool)>

  /// Reads the stored list, which blocks the thread.
  ///
  /// - Parameter note: logs a line.
  init(storedAt path: String, note: @escaping @Sendable (String) -> Void) {
    let list: NodeList = NodeList(decoding: (try? ServerFiles.read(path)) ?? [])
    (self.path, self.note) = (path, note)
    self.state = Mutex(State(list: list))
    self.file = Mutex((list, false))
  }

  /// Gives a login's client the known nodes, and the other clients those of its profile.
  func add(_ client: Client, id: String) {
    var client: Client = client
    client.timeout = Self.readTimeout
    let known: [KnownProcess] = self.state.withLock { state in
      state.clients[id] = client
      return state.list.nodes
    }
    self.update { [own = client.startingNodes] in $0.merge(own) }
    client.addStartingNodes(known)
  }

  func remove(id: String) { self.state.withLock { $0.clients[id] = nil } }

  /// Reads the members of each cluster from which a login starts, and saves the list if it has changed.
  func refresh() async {
    let clients: [String: Client] = self.state.withLock { $0.clients }
    await withDiscardingTaskGroup { group in
      for directory in Set(clients.values.flatMap(\.startingDirectories)) {
        group.addTask {
          await self.refresh(directory, clients.filter { $0.value.startingDirectories.contains(directory) })
          // Do not wait for other clusters, which may be down.
          await WorkerThread.run { self.saveIfChanged() }
        }
      }
    }
  }

  private func refresh(_ directory: TreePath, _ clients: [String: Client]) async {
    if let members = await self.readMembers(of: directory, clients), members.isCurrent {
      return self.update { $0.setMembers(members.nodes, of: directory) }
    }
    // An outdated answer may have named new nodes, and a login in use may have been sent to a new leader.
    let hints: [KnownProcess] = clients.values.flatMap(\.startingNodes).filter { $0.path.parent == directory }
    self.update { $0.merge(hints) }
  }

  /// Nil if the cluster does not answer, or refuses all logins.
  private func readMembers(
    of directory: TreePath, _ clients: [String: Client]
  ) async -> (nodes: [KnownProcess], isCurrent: Bool)? {
    let sorted: [(key: String, value: Client)] = clients.sorted { $0.key < $1.key }
    let reader: String? = self.state.withLock { $0.readers[directory] }
    let first: Int = sorted.firstIndex { $0.key == reader } ?? 0
    for index in first..<first + sorted.count {
      let (id, client): (String, Client) = sorted[index % sorted.count]
      self.state.withLock { $0.readers[directory] = id }
      do { return try await client.readMembers(of: directory) } catch {
        // The domain may have removed this login. Other failures may be due to its profile, too, but take long.
        self.state.withLock { $0.readers[directory] = sorted[(index + 1) % sorted.count].key }
        guard let error = error as? BlocktreeError,
          error.reason == .credentialRefused || error.code == .permissionDenied
        else { return nil }
      }
    }
    return nil
  }

  /// Changes the list, and passes a changed list to all clients.
  private func update(_ change: (inout NodeList) -> Void) {
    let (nodes, clients): ([KnownProcess], [Client]) = self.state.withLock { state in
      let former: NodeList = state.list
      change(&state.list)
      return (state.list.nodes, state.list == former ? [] : Array(state.clients.values))
    }
    for client in clients { client.addStartingNodes(nodes) }
  }

  /// Blocks the thread. A failure is logged once, and the next refresh tries again.
  private func saveIfChanged() {
    self.file.withLock { file in
      let list: NodeList = self.state.withLock { $0.list }
      guard list != file.saved else { return }
      do {
        try ServerFiles.Durable.write(try list.encoded(), to: self.path)
        file = (list, false)
      } catch {
        if !file.hasFailed { self.note("cannot save the list of nodes: \(ErrorText.sentence(for: error))") }
        file.hasFailed = true
      }
    }
  }
}
