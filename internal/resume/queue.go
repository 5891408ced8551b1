package resume

const (
	blockSize = 64 << 10
	// maxSpareBlocks is how many blocks a queue keeps for reuse. Without reuse, garbage collection takes a seventh of a
	// transfer's CPU time.
	maxSpareBlocks = 16
)

// queue holds the bytes of a stream between two offsets, in fixed-size blocks. Stored bytes never move, so a slice
// returned by the at method stays valid until its bytes are dropped.
type queue struct {
	// start and end are the stream offsets of the first stored byte and of the next byte to be added.
	start, end int64
	// blocks holds the stored bytes. blocks[0] contains the byte at start.
	blocks []*[blockSize]byte
	// spare holds freed blocks for reuse.
	spare []*[blockSize]byte
}

func (q *queue) size() int64 { return q.end - q.start }

func (q *queue) add(p []byte) {
	for len(p) > 0 {
		if q.end%blockSize == 0 {
			q.blocks = append(q.blocks, q.takeBlock())
		}
		n := copy(q.blocks[len(q.blocks)-1][q.end%blockSize:], p)
		p = p[n:]
		q.end += int64(n)
	}
}

func (q *queue) takeBlock() *[blockSize]byte {
	last := len(q.spare) - 1
	if last < 0 {
		return new([blockSize]byte)
	}

	block := q.spare[last]
	q.spare[last] = nil
	q.spare = q.spare[:last]
	return block
}

// at returns the stored bytes from offset up to the end of the block that contains it.
func (q *queue) at(offset int64) []byte {
	if offset == q.end {
		return nil
	}
	block := q.blocks[offset/blockSize-q.start/blockSize]
	rest := block[offset%blockSize:]
	return rest[:min(int64(len(rest)), q.end-offset)]
}

// dropBefore discards the bytes before offset, and keeps some of the freed blocks for reuse.
func (q *queue) dropBefore(offset int64) {
	freed := offset/blockSize - q.start/blockSize
	reused := min(int(freed), maxSpareBlocks-len(q.spare))
	q.spare = append(q.spare, q.blocks[:reused]...)

	clear(q.blocks[:freed])
	q.start = offset
	q.blocks = q.blocks[freed:]
}
