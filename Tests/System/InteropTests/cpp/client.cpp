// SPDX-License-Identifier: Apache-2.0

// A client with gRPC C++, as its makers ship it, that asks much of one connection. The commands are those of
// go/client.go:
//
//     client HOST:PORT TLS-NAME PROFILE calls|file|cancel|refused PATH COUNT

#include <atomic>
#include <algorithm>
#include <chrono>
#include <cstdint>
#include <fstream>
#include <functional>
#include <iostream>
#include <map>
#include <memory>
#include <mutex>
#include <sstream>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

#include <grpcpp/grpcpp.h>

#include "blocktree/v1/filesystem.grpc.pb.h"

using namespace blocktree::v1;

namespace {

constexpr std::size_t pieceByteCount = 64 << 10;

std::string contents(const std::string& path) {
  std::ifstream file(path, std::ios::binary);
  if (!file) throw std::runtime_error("cannot read " + path);
  std::ostringstream text;
  text << file.rdbuf();
  return text.str();
}

void check(const grpc::Status& status, const std::string& what) {
  if (!status.ok()) {
    throw std::runtime_error(what + ": " + std::to_string(status.error_code()) + " " + status.error_message());
  }
}

/// Calls `body` with each number below `count`, so many at a time, and throws what went wrong first.
void atOnce(int count, int width, const std::function<void(int)>& body) {
  std::atomic<int> next = 0;
  std::mutex lock;
  std::string failure;
  std::vector<std::thread> threads;
  for (int i = 0; i < width; i++) {
    threads.emplace_back([&] {
      try {
        for (int number = next++; number < count; number = next++) body(number);
      } catch (const std::exception& error) {
        next = count;
        std::lock_guard<std::mutex> guard(lock);
        if (failure.empty()) failure = error.what();
      }
    });
  }
  for (auto& thread : threads) thread.join();
  if (!failure.empty()) throw std::runtime_error(failure);
}

/// The content of a piece: numbers that do not repeat.
std::string piece(std::uint64_t number) {
  std::string bytes(pieceByteCount, '\0');
  std::uint64_t state = number * 0x9e3779b97f4a7c15 + 1;
  for (char& byte : bytes) {
    state ^= state << 13;
    state ^= state >> 7;
    state ^= state << 17;
    byte = static_cast<char>(state);
  }
  return bytes;
}

class Client {
 public:
  Client(const std::shared_ptr<grpc::Channel>& channel, std::string path, int count)
      : files(FilesystemService::NewStub(channel)), path(std::move(path)), count(count) {}

  void calls() {
    atOnce(count, 16, [this](int) { stat(); });
  }

  void file() {
    grpc::ClientContext context;
    WriteResponse answer;
    auto stream = files->Write(&context, &answer);
    bool isOpen = stream->Write(header());
    for (int start = 0; isOpen && start < count; start += pieceByteCount) {
      WriteRequest request;
      request.set_data(piece(start).substr(0, std::min<std::size_t>(pieceByteCount, count - start)));
      isOpen = stream->Write(request);
    }
    WriteRequest last;
    last.set_total_byte_count(count);
    if (isOpen) stream->Write(last);
    stream->WritesDone();
    check(stream->Finish(), "writing");
    read();
  }

  void cancel() {
    // One that is under way all the time, and takes no more than the window while the others are cancelled.
    grpc::ClientContext context;
    auto going = files->Read(&context, readRequest());
    ReadResponse answer;
    if (!going->Read(&answer)) check(going->Finish(), "the call that goes on");
    const std::uint64_t size = answer.info().size();
    std::uint64_t byteCount = answer.data().size();
    atOnce(count, 100, [this](int number) {
      if (number % 10 == 0) stat();
      grpc::ClientContext context;
      ReadResponse answer;
      auto stream = files->Read(&context, readRequest());
      // Some before there is an answer.
      if (number % 2 == 0 && !stream->Read(&answer)) check(stream->Finish(), "a call that is cancelled later");
      context.TryCancel();
      while (stream->Read(&answer)) continue;
      const grpc::Status status = stream->Finish();
      if (status.error_code() != grpc::StatusCode::CANCELLED) {
        check(status, "a cancelled call");
        throw std::runtime_error("a cancelled call came to its end");
      }
    });
    while (going->Read(&answer)) byteCount += answer.data().size();
    check(going->Finish(), "the call that went on");
    if (byteCount != size) throw std::runtime_error("the call that went on ended early");
    stat();
  }

  void refused() {
    const std::string data = piece(0);
    atOnce(count, 100, [&](int) {
      grpc::ClientContext context;
      WriteResponse answer;
      WriteRequest request;
      request.set_data(data);
      auto stream = files->Write(&context, &answer);
      // It goes on until it hears of the refusal.
      for (bool isOpen = stream->Write(header()); isOpen;) isOpen = stream->Write(request);
      const grpc::Status status = stream->Finish();
      if (status.error_code() != grpc::StatusCode::ALREADY_EXISTS) {
        check(status, "a refused upload");
        throw std::runtime_error("an upload was not refused");
      }
    });
    stat();
  }

 private:
  std::unique_ptr<FilesystemService::Stub> files;
  std::string path;
  int count;

  void stat() {
    grpc::ClientContext context;
    StatRequest request;
    StatResponse answer;
    request.set_path(path);
    check(files->Stat(&context, request, &answer), "a call");
  }

  WriteRequest header() const {
    WriteRequest request;
    request.mutable_header()->set_path(path);
    request.mutable_header()->set_write_mode(WRITE_MODE_CREATE);
    return request;
  }

  ReadRequest readRequest() const {
    ReadRequest request;
    request.set_path(path);
    return request;
  }

  /// Reads the whole file and compares it.
  void read() {
    grpc::ClientContext context;
    auto stream = files->Read(&context, readRequest());
    ReadResponse answer;
    std::string expected;
    std::size_t position = 0;
    while (stream->Read(&answer)) {
      const std::string& data = answer.data();
      for (std::size_t done = 0; done < data.size();) {
        const std::size_t offset = position % pieceByteCount;
        if (offset == 0) expected = piece(position);
        const std::size_t length = std::min(data.size() - done, pieceByteCount - offset);
        if (data.compare(done, length, expected, offset, length) != 0) {
          throw std::runtime_error("other content at " + std::to_string(position));
        }
        done += length;
        position += length;
      }
    }
    check(stream->Finish(), "reading at " + std::to_string(position));
    if (position != static_cast<std::size_t>(count)) {
      throw std::runtime_error(std::to_string(position) + " bytes were read");
    }
  }
};

void run(const std::vector<std::string>& arguments) {
  grpc::SslCredentialsOptions identity;
  identity.pem_root_certs = contents(arguments[2] + "/root.pem");
  identity.pem_private_key = contents(arguments[2] + "/key.pem");
  identity.pem_cert_chain = contents(arguments[2] + "/credential.pem");
  grpc::ChannelArguments options;
  // The address says where the process is, the name who it is.
  options.SetSslTargetNameOverride(arguments[1]);
  auto channel = grpc::CreateCustomChannel(arguments[0], grpc::SslCredentials(identity), options);
  const auto patience = std::chrono::system_clock::now() + std::chrono::seconds(60);
  if (!channel->WaitForConnected(patience)) throw std::runtime_error("no connection");
  // The client must need only one connection. If it is lost, the channel is not ready for a moment.
  std::atomic<bool> isLost = false, isDone = false;
  std::thread watch([&] {
    while (!isDone && !isLost) {
      const auto soon = std::chrono::system_clock::now() + std::chrono::milliseconds(100);
      isLost = channel->WaitForStateChange(GRPC_CHANNEL_READY, soon);
    }
  });
  Client client(channel, arguments[4], std::stoi(arguments[5]));
  const std::map<std::string, void (Client::*)()> commands = {
      {"calls", &Client::calls}, {"file", &Client::file}, {"cancel", &Client::cancel}, {"refused", &Client::refused}};
  std::string failure;
  try {
    (client.*commands.at(arguments[3]))();
  } catch (const std::exception& error) {
    failure = error.what();
  }
  isDone = true;
  watch.join();
  if (!failure.empty()) throw std::runtime_error(failure);
  if (isLost) throw std::runtime_error("the connection was lost");
  std::cout << arguments[3] << " " << arguments[4] << " " << arguments[5] << std::endl;
}

}  // namespace

int main(int count, char** arguments) {
  if (count != 7) {
    std::cerr << "usage: client HOST:PORT TLS-NAME PROFILE calls|file|cancel|refused PATH COUNT" << std::endl;
    return 1;
  }
  try {
    run(std::vector<std::string>(arguments + 1, arguments + count));
  } catch (const std::exception& error) {
    std::cerr << error.what() << std::endl;
    return 1;
  }
}
