// swift-tools-version: 6.2
import PackageDescription

let package = Package(
  name: "pigeon",
  dependencies: [
    .package(url: "https://example.org/blocktree.git", from: "1.2.0")
  ],
  targets: [
    .executableTarget(
      name: "pigeon",
      dependencies: [
        .product(name: "BlocktreeActors", package: "blocktree"),
        .product(name: "BlocktreeClient", package: "blocktree"),
        .product(name: "Raft", package: "blocktree"),
      ],
      // Our libraries are built without these checks here, but must work in programs that enable them.
      swiftSettings: ["ExistentialAny", "InternalImportsByDefault", "MemberImportVisibility"].map {
        .enableUpcomingFeature($0)
      })
  ]
)
