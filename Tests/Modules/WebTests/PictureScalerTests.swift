// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing
import Web

@Suite("Scaling pictures", .needs("landlock", "vips"), .timeLimit(.minutes(5)), .timed)
struct PictureScalerTests {
  private let scratch: Scratch

  init() throws { self.scratch = try Scratch() }

  @discardableResult private func bash(_ script: String) async throws -> String {
    try await Shell(directory: self.scratch.path, profile: self.scratch.path).succeed(script)
  }

  private func read(_ name: String) throws -> [UInt8] {
    Array(try Data(contentsOf: URL(filePath: "\(self.scratch.path)/\(name)")))
  }

  /// Stores the result as `out.jpg`, and returns its width and height.
  private func scale(_ bytes: [UInt8], to size: PictureScaler.Size = .thumbnail) async throws -> String {
    let (file, scaler) = (try MemoryFile(), try #require(PictureScaler()))
    try file.write(bytes)
    try await Data(scaler.scale(file, to: size)).write(to: URL(filePath: "\(self.scratch.path)/out.jpg"))
    return String(try await self.bash("vipsheader out.jpg").split(separator: " ")[1])
  }

  @Test("four formats have thumbnails", arguments: ["jpg", "png", "webp", "heic"])
  func formats(ending: String) async throws {
    try await self.bash("vips black in.\(ending) 400 300 --bands 3")
    #expect(try await self.scale(self.read("in.\(ending)")) == "256x256")
  }

  @Test("other formats are refused, although libvips reads them", arguments: ["gif", "tif", "avif"])
  func otherFormats(ending: String) async throws {
    try await self.bash("vips black in.\(ending) 16 16 --bands 3")
    await #expect(throws: PictureScaler.Refusal.otherFormat) { try await self.scale(self.read("in.\(ending)")) }
  }

  @Test("a preview is upright, and has no metadata")
  func orientation() async throws {
    try await self.bash("vips black 'in.jpg[strip]' 4096 64 --bands 3")
    let maker: [UInt8] = [1, 0x0F, 0, 2, 0, 0, 0, 4] + Array("ANN\0".utf8)
    let turned: [UInt8] = [1, 0x12, 0, 3, 0, 0, 0, 1, 0, 6, 0, 0]
    let exif = Array([Array("Exif\0\0MM\0*".utf8), [0, 0, 0, 8, 0, 2], maker, turned, [0, 0, 0, 0]].joined())
    var bytes = try self.read("in.jpg")
    bytes.insert(contentsOf: [0xFF, 0xE1, 0, UInt8(exif.count + 2)] + exif, at: 2)
    #expect(try await self.scale(bytes, to: .preview) == "32x2048")
    let text = String(decoding: try self.read("out.jpg"), as: UTF8.self)
    #expect(!text.contains("Exif") && !text.contains("ANN"))
  }

  @Test("colours stay, with and without a profile")
  func colours() async throws {
    try await self.bash(
      """
      vips black black.png 16 16 --bands 3
      vips linear black.png plain.png 1 '160 5 128' --uchar
      vips icc_transform plain.png wide.png p3 --input-profile srgb
      """)
    for name in ["plain.png", "wide.png"] {
      _ = try await self.scale(self.read(name))
      let pixel = try await self.bash("vips getpoint out.jpg 8 8").split { $0.isWhitespace }.compactMap { Int($0) }
      #expect(pixel.elementsEqual([160, 5, 128]) { abs($0 - $1) < 8 }, "\(name): \(pixel)")
    }
  }

  @Test("a picture that is decoded as a whole gets more memory")
  func progressive() async throws {
    try await self.bash("vips black 'in.jpg[interlace]' 7000 5000")
    #expect(try await self.scale(self.read("in.jpg")) == "256x256")
  }

  @Test("empty files, damaged pictures and too many pixels are refused")
  func badInput() async throws {
    try await self.bash("vips black 'in.jpg[strip]' 16 16")
    var bytes = try self.read("in.jpg")
    await #expect(throws: PictureScaler.Refusal.otherFormat) { try await self.scale([]) }
    await #expect(throws: PictureScaler.Refusal.undecodable) { try await self.scale(Array(bytes.prefix(30))) }
    let frame = try #require(bytes.indices.first { bytes[$0...].starts(with: [0xFF, 0xC0]) })
    (bytes[frame + 5], bytes[frame + 7]) = (0x30, 0x30)
    await #expect(throws: PictureScaler.Refusal.tooLarge) { try await self.scale(bytes) }
  }
}
