package live

import (
	"slices"

	"github.com/cilium/ebpf/asm"
)

const (
	// tracepoint fires just before the device handles a request. We don't use block_rq_complete, because the kernel
	// sometimes skips programs there.
	tracepoint = "block_rq_issue"

	// maxRequestChunks bounds the program's loop. The largest request that ext4 makes is a discard of 128 chunks.
	// Requests over the limit aren't counted, so the tracker detects them as missed writes.
	maxRequestChunks = 256

	// wordSize is the size of an element of the BPF array, in bytes.
	wordSize = 8
)

// program returns the BPF program that records a device's writes and discards. array is the file descriptor of a BPF
// array of words. The first word counts the sectors written. The rest hold one byte per chunk, its mark, which the
// program sets to 1 when the chunk is written.
func (l *layout) program(d device, array int) asm.Instructions {
	const request, chunk, last, count, end, next = asm.R6, asm.R7, asm.R8, asm.R9, "end", "next"
	read := func(to asm.Register, field path, size asm.Size) asm.Instructions {
		code := asm.Instructions{asm.Mov.Reg(asm.R3, request)}
		for _, offset := range field {
			code = append(code, asm.Add.Imm(asm.R3, offset), asm.Mov.Reg(asm.R1, asm.RFP), asm.Add.Imm(asm.R1, -wordSize), asm.Mov.Imm(asm.R2, wordSize),
				asm.FnProbeReadKernel.Call(), asm.LoadMem(asm.R3, asm.RFP, -wordSize, asm.DWord)) // zero after a failure
		}
		return append(code, asm.LoadMem(to, asm.RFP, -wordSize, size))
	}

	findWord := asm.Instructions{ // from the index in R0 to the address in R0
		asm.StoreMem(asm.RFP, -wordSize, asm.R0, asm.Word), asm.LoadMapPtr(asm.R1, array), asm.Mov.Reg(asm.R2, asm.RFP), asm.Add.Imm(asm.R2, -wordSize),
		asm.FnMapLookupElem.Call(), asm.JEq.Imm(asm.R0, 0, end),
	}

	type code = asm.Instructions
	return slices.Concat(
		code{asm.LoadMem(request, asm.R1, 0, asm.DWord)},
		read(asm.R0, l.flags, asm.Word), code{asm.And.Imm(asm.R0, 1), asm.JEq.Imm(asm.R0, 0, end)}, // only odd operations change data
		read(asm.R0, l.minor, asm.Word), code{asm.JNE.Imm(asm.R0, int32(d.minor), end)},
		read(asm.R0, l.major, asm.Word), code{asm.JNE.Imm(asm.R0, loopMajor, end)},
		read(count, l.bytes, asm.Word), code{asm.Div.Imm(count, sectorSize)},
		code{asm.JEq.Imm(count, 0, end), asm.JGT.Imm(count, maxRequestChunks*sectorsPerChunk, end)},
		// The count precedes the marks, so that who sees a mark also sees that its write is under way.
		code{asm.Mov.Imm(asm.R0, 0)}, findWord, code{asm.StoreXAdd(asm.R0, count, asm.DWord)},
		read(chunk, l.sector, asm.DWord), code{asm.Mov.Reg(last, chunk), asm.Add.Reg(last, count), asm.Sub.Imm(last, 1)},
		code{asm.Div.Imm(chunk, sectorsPerChunk), asm.Div.Imm(last, sectorsPerChunk), asm.Mov.Imm(count, 0)},
		// The loop marks each chunk up to the last.
		code{asm.Mov.Reg(asm.R0, chunk).WithSymbol(next), asm.Div.Imm(asm.R0, wordSize), asm.Add.Imm(asm.R0, 1)}, findWord,
		code{asm.Mov.Reg(asm.R1, chunk), asm.And.Imm(asm.R1, wordSize-1), asm.Add.Reg(asm.R0, asm.R1), asm.StoreImm(asm.R0, 0, 1, asm.Byte)},
		code{asm.JGE.Reg(chunk, last, end), asm.Add.Imm(chunk, 1), asm.Add.Imm(count, 1), asm.JLE.Imm(count, maxRequestChunks, next)},
		code{asm.Mov.Imm(asm.R0, 0).WithSymbol(end), asm.Return()},
	)
}
