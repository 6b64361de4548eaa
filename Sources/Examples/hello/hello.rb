# SPDX-License-Identifier: Apache-2.0
# ruby hello.rb unix:SOCKET DIRECTORY
require "blocktree/v1/filesystem_services_pb"
require "blocktree/v1/message_services_pb"

V1 = Blocktree::V1
address, directory = ARGV
files = V1::FilesystemService::Stub.new(address, :this_channel_is_insecure)
relay = V1::RelayService::Stub.new(address, :this_channel_is_insecure)
path = File.join(directory, "hello.txt")

reports = files.watch(V1::WatchRequest.new(path: directory))
reports.next # After the first report, the watch misses no change.

files.write([V1::WriteRequest.new(header: { path: path }, data: "hello")])
puts "read: #{files.read(V1::ReadRequest.new(path: path)).map(&:data).join}"
puts "listed: #{files.list(V1::ListRequest.new(path: directory)).entries.map(&:name).sort.join(" ")}"
puts "changed: #{reports.next.events.first.path}"

answer = relay.call(V1::CallRequest.new(scope: directory, service: "shout", payload: { data: "hello" }))
puts "answer: #{answer.payload.data}"
