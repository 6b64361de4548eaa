// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"example.org/blocktree/blocktreev1"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// dataField is the number of ReadResponse.data.
const dataField = 2

// A chunk is a ReadResponse that reuses the memory of its data. The generated type allocates for each message.
//
// It has the methods of a message of protobuf's first API, because every release of grpc-go lets those parse
// themselves.
type chunk struct {
	info *blocktreev1.FileInfo
	data []byte
}

func (c *chunk) ProtoMessage()  {}
func (c *chunk) String() string { return "ReadResponse" }
func (c *chunk) Reset()         { c.info, c.data = nil, c.data[:0] }

// Unmarshal copies the data, because grpc-go may reuse the message's memory.
func (c *chunk) Unmarshal(message []byte) error {
	var otherFields []byte
	for len(message) > 0 {
		number, kind, length := protowire.ConsumeField(message)
		if length < 0 {
			return protowire.ParseError(length)
		}
		if number == dataField && kind == protowire.BytesType {
			_, _, tagLength := protowire.ConsumeTag(message)
			data, _ := protowire.ConsumeBytes(message[tagLength:])
			c.data = append(c.data[:0], data...)
		} else {
			otherFields = append(otherFields, message[:length]...)
		}
		message = message[length:]
	}
	var answer blocktreev1.ReadResponse
	err := proto.Unmarshal(otherFields, &answer)
	c.info = answer.Info
	return err
}
