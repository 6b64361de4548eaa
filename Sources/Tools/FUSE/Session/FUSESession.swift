// SPDX-License-Identifier: Apache-2.0

private import Glibc
package import NIOCore
private import NIOPosix

/// Answers the kernel's requests for one mount from a filesystem.
///
/// One event loop reads the device and handles all requests. If the filesystem uses a connection of that loop, no
/// request wakes another thread. So the filesystem must not block.
package struct FUSESession: Sendable {
  private let device: FUSEDevice
  private let filesystem: any FUSEFilesystem
  private let limits: FUSERequestLimits

  package init(_ device: FUSEDevice, _ filesystem: any FUSEFilesystem, limits: FUSERequestLimits) {
    self.device = device
    self.filesystem = filesystem
    self.limits = limits
  }

  /// Serves requests until the mount is gone and all requests have ended. Call this once.
  ///
  /// If a mount is removed while programs use it, the kernel may never release their files, even when they are closed.
  /// So the filesystem must close files that are open at the end. If the task is cancelled, programs that use the mount
  /// get ENOTCONN until it is unmounted.
  ///
  /// - Parameter eventLoop: one of NIO's loops that run on threads.
  package func run(on eventLoop: any EventLoop) async throws(FUSEMountError) {
    // The event loop closes its descriptor as soon as the mount is gone, while tasks may still write answers.
    let descriptor = fcntl(self.device.descriptor, F_DUPFD_CLOEXEC, 0)
    guard descriptor >= 0 else { throw .system(doing: "use /dev/fuse", errno: errno) }
    let (device, filesystem, limits) = (self.device, self.filesystem, self.limits)
    let dispatcher: RequestDispatcher
    do {
      dispatcher = try await NIOPipeBootstrap(group: eventLoop)
        .channelOption(
          .recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: KernelAgreement.messageByteCountMax)
        )
        .takingOwnershipOfDescriptor(input: descriptor) { channel in
          channel.eventLoop.makeCompletedFuture {
            let dispatcher = RequestDispatcher(device, filesystem, limits, channel)
            try channel.pipeline.syncOperations.addHandler(MessageHandler(dispatcher))
            return dispatcher
          }
        }
    } catch {
      close(descriptor)
      throw .system(doing: "wait for /dev/fuse", errno: (error as? IOError)?.errnoCode ?? EIO)
    }
    await withTaskCancellationHandler {
      // The channel closes with an error of the device when the mount is gone, which is the normal end.
      try? await dispatcher.requestChannel.closeFuture.get()
    } onCancel: {
      dispatcher.requestChannel.close(promise: nil)
    }
    await dispatcher.cancelRequests()
    device.end()
    if dispatcher.isKernelTooOld { throw .oldKernel }
  }
}

/// Passes on the kernel's messages. Each read of the device returns one message.
private final class MessageHandler: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer

  private let dispatcher: RequestDispatcher

  init(_ dispatcher: RequestDispatcher) { self.dispatcher = dispatcher }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    guard let message = self.unwrapInboundIn(data).withUnsafeReadableBytes({ KernelMessage($0) }) else { return }
    self.dispatcher.handle(message)
  }

  /// Ignore errors: the channel closes itself.
  func errorCaught(context: ChannelHandlerContext, error: any Error) {}
}
