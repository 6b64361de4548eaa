// SPDX-License-Identifier: Apache-2.0

package blocktree

import (
	"context"
	"io"

	"example.org/blocktree/blocktreev1"
)

// stepByteCountMax is how much a process appends in one atomic step.
const stepByteCountMax = 1 << 20

// Append adds data to the end of a file, and creates the file if it does not exist. Each MiB is one atomic step, which
// is applied once. If a step after the first fails, the error has MayBeDone.
func (c *Client) Append(ctx context.Context, path string, data []byte) error {
	operation := operation{path: path, subject: path, isChange: true, isRepeatable: true, takesID: true, canCancel: true}
	for start := 0; start == 0 || start < len(data); start += stepByteCountMax {
		step := data[start:]
		if len(step) > stepByteCountMax {
			step = step[:stepByteCountMax]
		}
		if err := c.perform(ctx, operation, func(a *attempt) error { return appendStep(ctx, a, step) }); err != nil {
			failure := newError(err)
			failure.MayBeDone = failure.MayBeDone || start > 0
			return failure
		}
	}
	return nil
}

// appendStep appends data in one atomic step.
func appendStep(ctx context.Context, a *attempt, data []byte) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := blocktreev1.NewFilesystemServiceClient(a.ClientConn).Write(ctx)
	if err != nil {
		return err
	}
	header := &blocktreev1.WriteHeader{Path: a.path, WriteMode: blocktreev1.WriteMode_WRITE_MODE_APPEND, Operation: a.id}
	// The total also completes a write without data.
	total := uint64(len(data))
	err = stream.Send(&blocktreev1.WriteRequest{Header: header, Data: data, TotalByteCount: &total})
	if err != nil && err != io.EOF {
		return err
	}
	a.isSent = true
	_, err = stream.CloseAndRecv()
	return err
}
