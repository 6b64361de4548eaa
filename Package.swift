// swift-tools-version: 6.2
import PackageDescription

// CONTRIBUTING.md describes the folders.

// `scripts/swift` sets this. The programs then keep their assertions, accept injected limits, and allow
// `@testable import`.
let forTests = Context.environment["BLOCKTREE_FOR_TESTS"] != nil

// Checks that only tidy our code. `scripts/swift` turns them on. Other builds must not get them, because an update of a
// dependency or another build mode can make them fail.
let tidyChecks: [SwiftSetting] =
  Context.environment["BLOCKTREE_TIDY_CHECKS"] == nil
  ? [] : [.enableUpcomingFeature("ExistentialAny"), .enableUpcomingFeature("MemberImportVisibility")]

// In Swift 6.3, LLVM can drop a store in an async function although only one later branch overwrites it. The value is
// then undefined. This cost keeps LLVM's search for dead stores within one basic block. Our build scripts read this
// line, and pass the option for the dependencies, too.
let safeStores: String = "-dse-memoryssa-otherbb-cost=1000"

let settings: [SwiftSetting] =
  [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("InternalImportsByDefault"),
    // Async functions run on their caller's executor, because waking another thread is slow.
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
    .unsafeFlags(["-Xllvm", safeStores]),
  ] + tidyChecks
  + (forTests ? [.define("INJECTED_LIMITS"), .unsafeFlags(["-enable-testing", "-assert-config", "Debug"])] : [])

// SwiftPM indexes test modules to find XCTest tests. That needs no data about the modules that they import.
let testSettings =
  settings + (forTests ? [.unsafeFlags(["-index-ignore-clang-modules", "-index-ignore-system-modules"])] : [])

extension Target.Dependency {
  static let argumentParser = product(name: "ArgumentParser", package: "swift-argument-parser")
  static let asn1 = product(name: "SwiftASN1", package: "swift-asn1")
  static let crypto = product(name: "Crypto", package: "swift-crypto")
  static let cryptoExtras = product(name: "CryptoExtras", package: "swift-crypto")
  static let deque = product(name: "DequeModule", package: "swift-collections")
  static let grdb = product(name: "GRDB", package: "GRDB.swift")
  static let sqlite = product(name: "GRDBSQLite", package: "GRDB.swift")
  static let grpcCore = product(name: "GRPCCore", package: "grpc-swift-2")
  static let grpcProtobuf = product(name: "GRPCProtobuf", package: "grpc-swift-protobuf")
  static let hashTree = product(name: "HashTreeCollections", package: "swift-collections")
  static let httpTypes = product(name: "HTTPTypes", package: "swift-http-types")
  static let hummingbird = product(name: "HummingbirdCore", package: "hummingbird")
  static let hummingbirdTLS = product(name: "HummingbirdTLS", package: "hummingbird")
  static let lifecycle = product(name: "ServiceLifecycle", package: "swift-service-lifecycle")
  static let logging = product(name: "Logging", package: "swift-log")
  static let nioCore = product(name: "NIOCore", package: "swift-nio")
  static let nioHTTP1 = product(name: "NIOHTTP1", package: "swift-nio")
  static let nioPosix = product(name: "NIOPosix", package: "swift-nio")
  static let nioSSL = product(name: "NIOSSL", package: "swift-nio-ssl")
  static let nioEmbedded = product(name: "NIOEmbedded", package: "swift-nio")
  static let nioTLS = product(name: "NIOTLS", package: "swift-nio")
  static let protobuf = product(name: "SwiftProtobuf", package: "swift-protobuf")
  static let tracing = product(name: "Tracing", package: "swift-distributed-tracing")
  static let x509 = product(name: "X509", package: "swift-certificates")
}

func module(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
  .target(name: name, dependencies: dependencies, swiftSettings: settings)
}

func program(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
  .executableTarget(name: name, dependencies: dependencies, swiftSettings: settings)
}

func tests(_ name: String, _ dependencies: [Target.Dependency], exclude: [String] = []) -> Target {
  .testTarget(name: name, dependencies: dependencies, exclude: exclude, swiftSettings: testSettings)
}

/// Places each target in the subfolder with its name.
func folder(_ path: String, _ targets: [Target]) -> [Target] {
  for target in targets { target.path = "\(path)/\(target.name)" }
  return targets
}

let package = Package(
  name: "blocktree",
  products: [
    .library(name: "BlocktreeClient", targets: ["BlocktreeClient", "BlocktreeSchema"]),
    // Swift's distributed actors over the client.
    .library(name: "BlocktreeActors", targets: ["BlocktreeActors"]),
    // Consensus. Other packages can use it, too, because it depends on no other package.
    .library(name: "Raft", targets: ["Raft"]),
  ],
  dependencies: [
    .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
    .package(url: "https://github.com/apple/swift-asn1", from: "1.7.4"),
    .package(url: "https://github.com/apple/swift-certificates", from: "1.21.1"),
    .package(url: "https://github.com/apple/swift-collections", from: "1.6.0"),
    // `CSymmetric` uses its private headers, which a minor release may change.
    .package(url: "https://github.com/apple/swift-crypto", .upToNextMinor(from: "4.5.2")),
    .package(url: "https://github.com/apple/swift-distributed-tracing", from: "1.7.3"),
    .package(url: "https://github.com/apple/swift-http-types", from: "1.8.0"),
    .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
    .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
    .package(url: "https://github.com/apple/swift-nio-ssl", from: "2.37.6"),
    .package(url: "https://github.com/apple/swift-protobuf", from: "1.39.0"),
    .package(url: "https://github.com/groue/GRDB.swift", from: "7.10.0"),
    .package(url: "https://github.com/grpc/grpc-swift-2", from: "2.4.3"),
    .package(url: "https://github.com/grpc/grpc-swift-protobuf", from: "2.4.1"),
    // Its other default trait would compile swift-configuration.
    .package(url: "https://github.com/hummingbird-project/hummingbird", from: "2.28.1", traits: ["FullFoundation"]),
    .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),
  ]
)

package.targets += folder(
  "Sources/Base",
  [
    module("Actors", ["Support"]),
    module(
      "Inodes", ["BlocktreeSchema", "CSymmetric", "SnapshotItems", "Support", "Trust", .crypto, .hashTree, .protobuf]),
    module("JSONSyntax", []),
    module("Pacing", []),
    module("Signals", ["CLinux", "Support"]),
    module("SnapshotItems", []),
    module("Support", []),
    module("Telemetry", ["Support"]),
    module("Traces", ["Support", .tracing]),
    module("Trust", ["CSymmetric", "Support", .crypto, .x509, .asn1]),
  ])

package.targets += folder(
  "Sources/Base/C",
  [
    // DNS, with the system's c-ares library.
    .systemLibrary(name: "CAres", pkgConfig: "libcares", providers: [.apt(["libc-ares-dev"])]),
    // XML, for WebDAV.
    .systemLibrary(name: "CExpat", pkgConfig: "expat", providers: [.apt(["libexpat1-dev"])]),
    // System calls that Swift does not import.
    .target(name: "CLinux"),
    // HTTP/2, and the compression of messages.
    .systemLibrary(name: "CNghttp2", pkgConfig: "libnghttp2", providers: [.apt(["libnghttp2-dev"])]),
    // Uses the BoringSSL within swift-crypto.
    .target(name: "CSymmetric", dependencies: [.crypto]),
    // Limits the threads of Swift's runtime in the programs that link it.
    .target(name: "CThreadLimit"),
    .systemLibrary(name: "CZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
  ])

package.targets += folder(
  "Sources/Clients",
  [
    module("BlocktreeActors", ["BlocktreeClient"]),
    module(
      "BlocktreeClient",
      [
        "BlocktreeSchema", "Inodes", "JSONSyntax", "Links", "Resolver", "Routes", "SnapshotItems", "Support", "Traces",
        "Transport", "Trust", .crypto, .cryptoExtras, .grpcCore, .grpcProtobuf, .nioCore, .nioPosix, .protobuf,
      ]),
  ])

package.targets += folder(
  "Sources/Examples",
  [
    // The example of distributed actors.
    program("greeter", ["BlocktreeActors", "BlocktreeClient"]),
    // The example that exists in several languages.
    .executableTarget(
      name: "hello", dependencies: ["BlocktreeClient"], exclude: ["hello.go", "hello.py", "hello.rb", "hello.sh"],
      swiftSettings: settings),
  ])

package.targets += folder(
  "Sources/Network",
  [
    // Connections to processes that cannot be dialled: kept, reversed or relayed.
    module(
      "Links", ["BlocktreeSchema", "Support", "Transport", "Trust", .grpcCore, .grpcProtobuf, .nioCore, .protobuf]),
    module("Resolver", ["CAres", "Support"]),
    module("Routes", ["Trust"]),
    module(
      "Transport",
      [
        "CNghttp2", "CZlib", "Support", "Traces", "Trust", .grpcCore, .grpcProtobuf, .logging, .nioCore, .nioPosix,
        .nioSSL, .nioTLS, .protobuf,
      ]),
  ])

package.targets += folder(
  "Sources/Programs",
  [
    program(
      "btnode",
      [
        "BlocktreeClient", "BlocktreeSchema", "CommandParsing", "FUSE", "Mount", "Node", "Signals", "Support",
        "Transport", "Trees", "Trust", .argumentParser, .logging, .nioPosix, .protobuf,
      ]),
    program(
      "btrpc",
      [
        "Administration", "Backups", "BlocktreeClient", "BlocktreeSchema", "CLinux", "CThreadLimit", "CommandParsing",
        "FUSE", "Inodes", "JSONSyntax", "Mount", "ProtobufJSON", "SectorStore", "Signals", "Support", "Telemetry",
        "Trees", "Trust", "Web", .argumentParser, .grpcCore, .grpcProtobuf, .nioPosix, .protobuf,
      ]),
  ])

package.targets += folder(
  "Sources/Schema",
  [
    // SwiftPM runs a plugin again when files of its target's folder come or go. So that has a link to Schema.
    .target(
      name: "BlocktreeSchema", dependencies: ["Support", .grpcCore, .grpcProtobuf, .protobuf], exclude: ["Schema"],
      swiftSettings: settings, plugins: ["SchemaPlugin"]),
    // Turns Schema into Swift in each build.
    .plugin(name: "SchemaPlugin", capability: .buildTool()),
  ])

package.targets += folder(
  "Sources/Services",
  [
    module(
      "Discovery",
      [
        "BlocktreeSchema", "Filesystem", "Inodes", "Routes", "Sectors", "Support", "Transport", "Trust", .grpcCore,
        .grpcProtobuf, .protobuf,
      ]),
    module(
      "Filesystem",
      [
        "Actors", "BlocktreeSchema", "Inodes", "Pacing", "SectorStore", "Sectors", "Support", "Traces", "Transport",
        "Trust",
        .crypto, .deque, .grpcCore, .grpcProtobuf, .hashTree, .nioCore, .nioPosix, .protobuf,
      ]),
    module(
      "Node",
      [
        "Actors", "Backups", "BlocktreeClient", "BlocktreeSchema", "CLinux", "Discovery", "Filesystem", "Inodes",
        "JSONSyntax", "Links", "Pacing", "Raft", "Relay", "Replication", "Resolver", "Routes", "SectorStore", "Sectors",
        "Signals", "SnapshotItems", "Support", "Telemetry", "Traces", "Transport", "Trust", .grpcCore, .grpcProtobuf,
        .lifecycle, .logging, .nioCore, .nioHTTP1, .nioPosix, .nioSSL, .protobuf,
      ]),
    module(
      "Relay",
      [
        "Actors", "BlocktreeSchema", "Support", "Traces", "Transport", "Trust", .deque, .grpcCore, .grpcProtobuf,
        .protobuf,
      ]),
    module(
      "Sectors",
      [
        "BlocktreeSchema", "Inodes", "Pacing", "Raft", "Replication", "SectorStore", "SnapshotItems", "Support",
        "Traces", "Transport", "Trust", .grpcCore, .grpcProtobuf, .protobuf,
      ]),
  ])

package.targets += folder(
  "Sources/Storage",
  [
    module("Raft", ["Pacing"]),
    module("Replication", ["Pacing", "Raft", "SectorStore", "Support"]),
    module("SectorStore", ["SnapshotItems", "Support", .crypto, .grdb, .sqlite]),
  ])

package.targets += folder(
  "Sources/Tools",
  [
    // Examines a domain: the doctor, people, and plans of backups.
    module("Administration", ["Backups", "BlocktreeClient", "BlocktreeSchema", "JSONSyntax", "Trees", "Trust"]),
    // Embeds the scripts, styles and icons of Web in each build.
    .plugin(name: "AssetsPlugin", capability: .buildTool()),
    // Keeps backups in folders, and reads single files from them.
    module(
      "Backups",
      [
        "BlocktreeClient", "BlocktreeSchema", "CLinux", "Inodes", "SnapshotItems", "Support", "Transport", "Trust",
        .protobuf,
      ]),
    // The parts of the command line that both programs use.
    module("CommandParsing", ["BlocktreeClient", .argumentParser]),
    // The kernel's protocol for filesystems in user space.
    module("FUSE", [.nioCore, .nioPosix]),
    // Mounts directories of a domain as folders.
    module("Mount", ["BlocktreeClient", "FUSE", "Pacing", "Support", "Trust", .crypto]),
    // JSON for protobuf messages whose types are known only at run time.
    module("ProtobufJSON", ["JSONSyntax", "Support", .protobuf]),
    // Copies, moves, removes and walks trees of files.
    module("Trees", ["BlocktreeClient", "BlocktreeSchema", "Pacing", "Trust"]),
    // A page in the browser, and WebDAV.
    .target(
      name: "Web",
      dependencies: [
        "Administration", "BlocktreeClient", "CExpat", "CLinux", "CZlib", "Support", "Transport", "Trees", "Trust",
        .httpTypes, .hummingbird, .hummingbirdTLS,
        .lifecycle, .logging, .nioCore, .nioHTTP1, .nioPosix, .nioSSL, .asn1, .crypto, .x509,
      ],
      exclude: ["Assets/Browser"], swiftSettings: settings, plugins: ["AssetsPlugin"]),
  ])

package.targets += folder(
  "Tests/Modules",
  [
    tests("ActorsTests", ["Actors", "TestSupport"]),
    tests(
      "BackupsTests",
      [
        "Administration", "Backups", "BlocktreeClient", "BlocktreeSchema", "ClientFixtures", "Inodes", "SnapshotItems",
        "TestDomains", "TestSupport", "Transport", "Trees", "Trust", "btrpc", .crypto, .protobuf,
      ]),
    tests(
      "ClientTests",
      [
        "Backups", "BlocktreeClient", "BlocktreeSchema", "ClientFixtures", "DNSFixture", "Inodes", "JSONSyntax",
        "Relay",
        "Routes", "TestDomains", "TestSupport", "Traces", "Transport", "Trust", .crypto, .grpcCore, .grpcProtobuf,
        .logging, .nioCore, .nioPosix, .protobuf, .tracing,
      ]),
    tests(
      "CommandTests",
      [
        "Administration", "Backups", "BlocktreeClient", "BlocktreeSchema", "ClientFixtures", "CommandParsing",
        "DaemonClusters", "EmbeddedClusters", "TestDomains", "TestSupport", "Transport", "Trees", "Trust", "btnode",
        "btrpc", .argumentParser, .grpcCore, .nioCore, .protobuf,
      ]),
    tests(
      "DiscoveryTests",
      [
        "BlocktreeSchema", "Discovery", "Filesystem", "Inodes", "Routes", "Sectors", "TestClusters", "TestDomains",
        "TestSupport", "Transport", "Trust", .grpcCore, .grpcProtobuf, .logging, .nioCore, .nioPosix, .protobuf,
      ]),
    tests(
      "FilesystemTests",
      [
        "Actors", "BlocktreeSchema", "Filesystem", "Inodes", "Pacing", "SectorStore", "Sectors", "Support",
        "TestClusters", "TestDomains",
        "TestSupport", "Transport", "Trust", .crypto, .grpcCore, .grpcProtobuf, .nioCore, .nioPosix, .protobuf,
      ]),
    tests("FUSETests", ["BlocktreeClient", "FUSE", "TestSupport", .nioCore, .nioPosix]),
    tests("InodesTests", ["BlocktreeSchema", "Inodes", "TestDomains", "TestSupport", "Trust", .crypto, .protobuf]),
    tests(
      "LinksTests",
      [
        "BlocktreeSchema", "Links", "TestDomains", "TestSupport", "Transport", "Trust", .grpcCore, .grpcProtobuf,
        .logging, .nioCore, .nioEmbedded, .nioPosix, .protobuf,
      ]),
    tests("MountTests", ["BlocktreeClient", "BlocktreeSchema", "FUSE", "Mount", "Pacing", "TestSupport", "Trust"]),
    tests(
      "NodeTests",
      [
        "Backups", "BlocktreeClient", "BlocktreeSchema", "DaemonClusters", "Discovery", "EmbeddedClusters",
        "Filesystem", "Inodes", "Node", "Relay", "Routes", "SectorStore", "Sectors", "SnapshotItems", "Support",
        "Telemetry", "TestClusters", "TestDomains", "TestSupport", "Transport", "Trust", "btnode", "btrpc", .grpcCore,
        .grpcProtobuf, .logging, .nioCore, .nioPosix, .protobuf,
      ]),
    tests("PacingTests", ["Pacing"]),
    tests("ProtobufJSONTests", ["JSONSyntax", "ProtobufJSON", "TestSupport", .protobuf], exclude: ["python"]),
    tests("RaftTests", ["Raft"]),
    tests(
      "RelayTests",
      [
        "Actors", "BlocktreeSchema", "Relay", "TestDomains", "Transport", "Trust", .grpcCore, .grpcProtobuf,
        .nioCore, .nioEmbedded, .protobuf,
      ]),
    tests("ReplicationTests", ["Raft", "Replication", "SectorStore", "StoreSimulation", "Support", "TestSupport"]),
    tests("ResolverTests", ["DNSFixture", "Resolver", "TestSupport"]),
    tests("RoutesTests", ["Routes", "TestDomains", "TestSupport", "Trust"]),
    tests("SchemaTests", ["BlocktreeSchema", "TestSupport", .grpcCore, .grpcProtobuf, .protobuf]),
    tests(
      "SectorsTests",
      [
        "BlocktreeSchema", "Inodes", "Raft", "SectorStore", "Sectors", "SnapshotItems", "Support", "TestClusters",
        "TestDomains", "TestSupport", "Transport", "Trust", .crypto, .grpcCore, .grpcProtobuf, .logging, .nioCore,
        .nioPosix, .protobuf,
      ]),
    tests(
      "SectorStoreTests",
      ["SectorStore", "SnapshotItems", "StoreCrashWorker", "StoreSimulation", "TestSupport", .crypto, .grdb]),
    tests("SignalsTests", ["Signals"]),
    tests("SupportTests", ["Support", "TestSupport"]),
    tests("TelemetryTests", ["Telemetry"]),
    tests("TracesTests", ["Traces", .tracing]),
    tests(
      "TransportTests",
      [
        "CNghttp2", "CZlib", "TestDomains", "TestSupport", "Transport", "Trust", .grpcCore, .grpcProtobuf, .logging,
        .nioCore, .nioEmbedded, .nioPosix, .nioSSL, .nioTLS, .protobuf,
      ]),
    tests(
      "TreesTests",
      ["BlocktreeClient", "DaemonClusters", "EmbeddedClusters", "TestSupport", "Trees", "Trust", "btnode", "btrpc"]),
    tests("TrustTests", ["TestDomains", "TestSupport", "Trust", .crypto, .x509, .asn1]),
    tests(
      "WebTests",
      [
        "Administration", "BlocktreeClient", "ClientFixtures", "TestSupport", "Trees", "Trust", "Web", "btnode",
        .httpTypes, .nioCore, .nioEmbedded, .nioHTTP1,
      ]),
  ])

package.targets += folder(
  "Tests/Simulation",
  [
    // Simulates a domain of real processes in virtual time, on the simulated system.
    .systemLibrary(name: "CSimulatedSystem"),
    // Simulates a domain of many processes in virtual time, for tests of discovery.
    module("DiscoverySimulation", ["Routes", "Trust"]),
    tests("DiscoverySimulationTests", ["DiscoverySimulation", "Routes", "TestSupport"]),
    module(
      "DomainSimulation",
      [
        "BlocktreeClient", "BlocktreeSchema", "CSimulatedSystem", "FUSE", "FilePromises", "Linearizability", "Mount",
        "SectorStore", "Sectors", "Transport", "Trust", .grpcCore, .protobuf,
      ]),
    tests("DomainSimulationTests", ["BlocktreeClient", "DomainSimulation", "Linearizability"]),
    // Random commands of several users, with checks of the promises about rights, trash, versions and quotas.
    module("FilePromises", ["BlocktreeClient"]),
    // Simulates Raft in virtual time, for its tests and for the program `simulate`. Also checks the histories that
    // simulated clients record.
    module("Linearizability", []),
    tests("LinearizabilityTests", ["Linearizability", "TestSupport"]),
    module("RaftSimulation", ["Linearizability", "Pacing", "Raft"]),
    tests("RaftSimulationTests", ["Raft", "RaftSimulation", "TestSupport"]),
    program("simulate", ["Raft", "RaftSimulation"]),
    program("simulate-domain", ["DomainSimulation"]),
    // A disk and an index in memory that can fail in every way.
    module("StoreSimulation", ["SectorStore", "SnapshotItems", "TestSupport"]),
  ])

package.targets += folder(
  "Tests/Support",
  [
    // Mock clusters and stores, for tests of the client and of the modules above it.
    module(
      "ClientFixtures",
      [
        "BlocktreeClient", "BlocktreeSchema", "Inodes", "Routes", "TestDomains", "TestSupport", "Transport", "Trust",
        .crypto, .grpcCore, .grpcProtobuf, .logging, .nioCore, .nioPosix, .protobuf,
      ]),
    // Limits of the test process, which must be set before it starts any test.
    .target(name: "CTestDefaults"),
    // Clusters of real `btnode` processes. Tests that use them need the programs.
    module(
      "DaemonClusters",
      [
        "BlocktreeClient", "BlocktreeSchema", "TestSupport", "Transport", "Trust", .grpcCore, .nioCore, .nioPosix,
      ]),
    // A real DNS server for tests.
    module("DNSFixture", ["TestSupport"]),
    // Clusters of whole nodes that run in the test's own process.
    module(
      "EmbeddedClusters",
      ["BlocktreeClient", "DaemonClusters", "Node", "TestSupport", "Transport", .logging]),
    // A program that the store's tests kill repeatedly.
    program("StoreCrashWorker", ["SectorStore"]),
    // Clusters that run within the test's process, with real stores.
    module(
      "TestClusters",
      [
        "Filesystem", "Inodes", "SectorStore", "Sectors", "TestDomains", "TestSupport", "Transport", "Trust", .crypto,
        .grpcCore, .logging, .nioCore, .nioPosix,
      ]),
    // Domains for tests, with principals and their credentials.
    module("TestDomains", ["Trust"]),
    // Shared helpers for random tests.
    module("TestSupport", ["CTestDefaults", "Signals"]),
  ])

package.targets += folder(
  "Tests/System",
  [
    // The program through which the scenarios in Tests/System/Clients use the Swift client.
    program("ClientDriver", ["BlocktreeClient", .grpcCore, .grpcProtobuf, .protobuf]),
    // Clusters of real processes with failures, as clients see them.
    tests(
      "ClusterTests",
      [
        "BlocktreeClient", "BlocktreeSchema", "ClientDriver", "DaemonClusters", "EmbeddedClusters", "Filesystem",
        "Inodes", "Linearizability", "Links", "Node", "TestSupport", "Transport", "Trees", "Trust", "btnode", "btrpc",
        "hello", .grpcCore, .nioCore, .nioPosix, .protobuf,
      ]),
    // The part of this folder that `make test` runs: real daemons, `btrpc` and the C client.
    tests(
      "EndToEndTests", ["BlocktreeClient", "DaemonClusters", "TestSupport", "Trust", "btnode", "btrpc"], exclude: ["c"]),
    // Clients in other languages, the programs themselves, and bad input, against a real node.
    tests(
      "InteropTests",
      [
        "BlocktreeActors", "BlocktreeClient", "BlocktreeSchema", "DaemonClusters", "EmbeddedClusters", "TestSupport",
        "Trust", "btnode", "btrpc", "greeter", .protobuf,
      ], exclude: ["README.md", "cpp", "go", "python"]),
    // A table of the permissions for each call, tested in one domain of whole nodes.
    tests(
      "SecurityTests",
      [
        "BlocktreeClient", "BlocktreeSchema", "DaemonClusters", "EmbeddedClusters", "FilePromises", "Inodes", "Links",
        "Node", "TestSupport", "Transport", "Trust", "btnode", .grpcCore, .nioCore, .nioPosix, .protobuf,
      ]),
  ])

// `swift build` takes only one product or target. This empty one lets `make build` compile both programs side by side.
package.targets += folder("scripts/compiler", [module("Programs", ["btnode", "btrpc"])])

// The Makefile sets this where it needs `btbench`, because a build of the tests builds all programs.
if Context.environment["BLOCKTREE_BENCHMARKS"] != nil {
  package.targets += folder(
    "scripts/benchmarks",
    [
      program(
        "btbench",
        [
          "BlocktreeClient", "BlocktreeSchema", "Inodes", "Node", "Signals", "Transport", "Trust", .argumentParser,
          .grpcCore, .nioCore, .nioPosix, .protobuf,
        ]),
      tests("BenchmarkTests", ["TestSupport", "btbench", "btnode", "btrpc"]),
    ])
}

// The test modules to build, separated by spaces. SwiftPM would otherwise build and link all of them as one program.
if let names = Context.environment["BLOCKTREE_TEST_MODULE"]?.split(separator: " ").map(String.init), !names.isEmpty {
  package.targets.removeAll { $0.isTest && !names.contains($0.name) }
}
