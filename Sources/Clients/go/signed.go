// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"crypto/ecdsa"
	"crypto/sha256"
	"encoding/binary"
	"math/big"
	"net/url"
	"strings"
)

const (
	pathByteCountMax = 4096
	serviceCountMax  = 64
	batchSizeMax     = 4096
)

// A digest is a SHA-256, such as the id of a key.
type digest [sha256.Size]byte

// A decoder reads the encodings of Schema/SealedFormat.md. After an error it returns zero values, so the caller checks
// only isComplete.
type decoder struct {
	rest     []byte
	isBroken bool
}

func newDecoder(data []byte, label string) *decoder {
	d := &decoder{rest: data}
	d.require(d.number(1) == 1 && string(d.sized()) == label)
	return d
}

func (d *decoder) require(condition bool) {
	if !condition {
		d.rest, d.isBroken = nil, true
	}
}

func (d *decoder) isComplete() bool { return !d.isBroken && len(d.rest) == 0 }

func (d *decoder) take(count uint64) (data []byte) {
	if d.require(count <= uint64(len(d.rest))); !d.isBroken {
		data, d.rest = d.rest[:count:count], d.rest[count:]
	}
	return data
}

func (d *decoder) number(byteCount uint64) (value uint64) {
	for _, one := range d.take(byteCount) {
		value = value<<8 | uint64(one)
	}
	return value
}

func (d *decoder) sized() []byte { return d.take(d.number(4)) }

func (d *decoder) digest() (value digest) {
	copy(value[:], d.take(sha256.Size))
	return value
}

func (d *decoder) flag() bool {
	value := d.number(1)
	d.require(value <= 1)
	return value == 1
}

func (d *decoder) count(limit uint64) uint64 {
	count := d.number(4)
	if d.require(count <= limit); d.isBroken {
		return 0
	}
	return count
}

func (d *decoder) list(limit uint64) (items []string) {
	for count := d.count(limit); count > 0; count-- {
		items = append(items, string(d.sized()))
	}
	return items
}

func (d *decoder) path() string {
	text := string(d.sized())
	d.require(isClean(text) && len(text) <= pathByteCountMax)
	return text
}

// uri reads "bt://DOMAIN/PATH".
func (d *decoder) uri() (domain string, path string) {
	text := string(d.sized())
	domain, escaped, _ := strings.Cut(strings.TrimPrefix(text, "bt://"), "/")
	path, err := url.PathUnescape("/" + escaped)
	d.require(strings.HasPrefix(text, "bt://") && err == nil && isClean(path))
	return domain, path
}

// batchDigest returns what ECDSA signs for a Merkle tree of messages.
func batchDigest(purpose string, leafCount uint32, root digest) digest {
	signed := binary.BigEndian.AppendUint32(canonical("blocktree/batch-signature", purpose), leafCount)
	return sha256.Sum256(append(signed, root[:]...))
}

func leafDigest(message []byte) digest {
	leaf := sha256.Sum256(message)
	return sha256.Sum256(append([]byte{0}, leaf[:]...))
}

// isSigned verifies the batch signature of a message.
func isSigned(message, signature []byte, purpose string, key *ecdsa.PublicKey) bool {
	d := &decoder{rest: signature}
	d.require(d.number(1) == 1)
	index, count, root := d.number(2), d.number(2), leafDigest(message)
	d.require(index < count && count <= batchSizeMax)
	for size := count; size > 1; index, size = index/2, (size+1)/2 {
		if index^1 < size {
			left, right := root, d.digest()
			if index%2 == 1 {
				left, right = right, left
			}
			root = sha256.Sum256(append(append([]byte{1}, left[:]...), right[:]...))
		}
	}
	r, s := new(big.Int).SetBytes(d.take(32)), new(big.Int).SetBytes(d.take(32))
	signed := batchDigest(purpose, uint32(count), root)
	return d.isComplete() && ecdsa.Verify(key, signed[:], r, s)
}

// canonical begins a signed message: its version, and each text after its length.
func canonical(texts ...string) []byte {
	message := []byte{1}
	for _, text := range texts {
		message = append(binary.BigEndian.AppendUint32(message, uint32(len(text))), text...)
	}
	return message
}
