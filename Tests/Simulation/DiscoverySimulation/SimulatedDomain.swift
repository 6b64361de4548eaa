// SPDX-License-Identifier: Apache-2.0

package import Routes
package import Trust

/// Size and structure of a simulated domain.
package struct DomainShape: Hashable, Sendable {
  /// Approximate number of processes in the domain.
  package var processCount: Int
  /// Members of each cluster. Each member has all system services.
  package var memberCount: Int
  /// Number of directories that each cluster delegates to other clusters.
  package var fanOut: Int

  package init(processCount: Int, memberCount: Int = 3, fanOut: Int = 6) {
    self.processCount = processCount
    self.memberCount = memberCount
    self.fanOut = fanOut
  }
}

/// A cluster of a simulated domain, with the credential files that it stores.
package struct SimulatedCluster: ClusterView, Sendable {
  package let home: TreePath
  /// Index of the cluster above; nil for the root cluster.
  package let parent: Int?
  package internal(set) var children: [Int] = []
  /// Indices of the member processes.
  package internal(set) var members: [Int] = []
  var index: [TreePath: [KnownProcess]] = [:]

  package func processes(in directory: TreePath) -> [KnownProcess] { self.index[directory] ?? [] }
}

/// A simulated domain: a tree of clusters of any depth, and the processes in it.
package struct SimulatedDomain: Sendable {
  package struct Member: Sendable {
    package let process: KnownProcess
    package let cluster: Int
    /// Whether the process is a member that serves the cluster's directory. Otherwise it only has a credential there.
    package let isServing: Bool
  }

  package private(set) var clusters: [SimulatedCluster] = []
  package private(set) var members: [Member] = []
  package private(set) var numbers: [TreePath: Int] = [:]
  /// All processes by directory: the reference that lookups are compared with.
  private var everywhere: [TreePath: [KnownProcess]] = [:]

  package static let thumbnails: Service? = try? Service("thumbnails")
  /// A service of the members of some clusters.
  static let mail: Service? = try? Service("mail")

  package init(_ shape: DomainShape, seed: UInt64) {
    var random = SeededGenerator(seed: seed)
    self.clusters.append(SimulatedCluster(home: .root, parent: nil))
    self.populate(0, shape, &random)
    var next = 0
    // Breadth first, so that the domain is as flat as its fan-out allows.
    while self.members.count < shape.processCount && next < self.clusters.count {
      for number in 0..<shape.fanOut where self.members.count < shape.processCount {
        // Some clusters are directly in the home of the cluster above, others deeper.
        let names = random.next().isMultiple(of: 3) ? ["areas", "site-\(number)"] : ["site-\(number)"]
        guard let home = self.clusters[next].home.appending(names) else { continue }
        self.clusters.append(SimulatedCluster(home: home, parent: next))
        self.clusters[next].children.append(self.clusters.count - 1)
        self.populate(self.clusters.count - 1, shape, &random)
      }
      next += 1
    }
  }

  /// Adds processes to a new cluster: its members and, sometimes, a program's process in a directory of its own.
  private mutating func populate(_ cluster: Int, _ shape: DomainShape, _ random: inout SeededGenerator) {
    let home = self.clusters[cluster].home
    let hasMail = cluster == 0 || random.next().isMultiple(of: 8)
    for number in 0..<shape.memberCount {
      var services: [Service] = [.sector, .filesystem]
      if hasMail, let mail = Self.mail { services.append(mail) }
      self.add("node-\(number)", to: home, services, cluster, isServing: true)
    }
    guard cluster == 0 || random.next().isMultiple(of: 4), let directory = home.appending(["apps"]) else { return }
    self.add("thumbnailer", to: directory, [Self.thumbnails].compactMap { $0 }, cluster, isServing: false)
  }

  private mutating func add(
    _ name: String, to directory: TreePath, _ services: [Service], _ cluster: Int, isServing: Bool
  ) {
    let number = self.members.count
    let host = "10.\(number >> 16 & 255).\(number >> 8 & 255).\(number & 255)"
    guard let path = directory.appending([name]), let address = try? NetworkAddress(host: host, port: 7777)
    else { return }
    let process = KnownProcess(path: path, services: services, addresses: [address])
    self.members.append(Member(process: process, cluster: cluster, isServing: isServing))
    self.numbers[path] = number
    self.everywhere[directory, default: []].append(process)
    // The cluster has the credential file, or a copy of it.
    self.clusters[cluster].index[directory, default: []].append(process)
    guard isServing else { return }
    self.clusters[cluster].members.append(number)
    // The cluster above stores the credential files of the members.
    if let parent = self.clusters[cluster].parent {
      self.clusters[parent].index[directory, default: []].append(process)
    }
  }

  /// The correct result of a lookup, found by searching all processes.
  package func truth(of query: FindQuery) -> MatchingProcesses {
    var directories = [query.scope]
    if query.kind == .nearest { directories += query.scope.ancestors.reversed() }
    for directory in directories {
      let matching = (self.everywhere[directory] ?? []).filter { $0.hosts(query.service) }
      if !matching.isEmpty {
        return MatchingProcesses(
          directory: directory, processes: matching.sorted { $0.path < $1.path }, lifetime: AnswerLifetime.positive)
      }
    }
    return .empty(for: AnswerLifetime.negative)
  }

  /// Number of clusters from the root cluster to this one, including both.
  package func level(of cluster: Int) -> Int {
    var count = 1
    var next = self.clusters[cluster].parent
    while let parent = next {
      count += 1
      next = self.clusters[parent].parent
    }
    return count
  }
}

extension TreePath {
  func appending(_ names: [String]) -> TreePath? {
    var path = self
    for name in names {
      guard let next = try? path.appending(name) else { return nil }
      path = next
    }
    return path
  }
}
