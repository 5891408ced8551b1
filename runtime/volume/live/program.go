package live

import (
	"github.com/cilium/ebpf/asm"
)

const (
	// tracepoint is the kernel event that the BPF program attaches to. It fires just before a block device handles a
	// request. We don't use block_rq_complete, because the kernel sometimes skips the programs attached to it.
	tracepoint = "block_rq_issue"

	// maxRequestChunks is the size, in 1 MiB chunks, of the largest request that the program handles. It bounds the
	// program's loop. The largest request that ext4 makes is a discard of 128 chunks. The program doesn't count the
	// sectors of a request over the limit, so the tracker would detect it as a missed write.
	maxRequestChunks = 256

	// wordSize is the size of an element of the BPF array, in bytes.
	wordSize = 8
)

// program returns the BPF program that records a device's writes and discards. array is the file descriptor of a BPF
// array of words. The first word counts the sectors written. The rest hold one byte per chunk, its mark, which the
// program sets to 1 when the chunk is written.
func (l *layout) program(d device, array int) asm.Instructions {
	// These registers keep their values across calls to BPF helpers.
	const (
		request = asm.R6 // pointer to the kernel's struct request
		chunk   = asm.R7 // index of the chunk to mark
		last    = asm.R8 // index of the last chunk that the request touches
		count   = asm.R9 // the request's size in sectors, and later the loop counter
	)

	// These are the jump labels.
	const (
		end  = "end"
		next = "next"
	)

	var code asm.Instructions
	emit := func(instructions ...asm.Instruction) {
		code = append(code, instructions...)
	}

	// readField loads a field of the request into a register. A read that fails yields zero.
	readField := func(to asm.Register, field fieldPath, size asm.Size) {
		emit(asm.Mov.Reg(asm.R3, request))
		for _, offset := range field {
			// Copy the word at R3+offset to the stack, and from there into R3.
			emit(
				asm.Add.Imm(asm.R3, offset),
				asm.Mov.Reg(asm.R1, asm.RFP),
				asm.Add.Imm(asm.R1, -wordSize),
				asm.Mov.Imm(asm.R2, wordSize),
				asm.FnProbeReadKernel.Call(),
				asm.LoadMem(asm.R3, asm.RFP, -wordSize, asm.DWord),
			)
		}
		emit(asm.LoadMem(to, asm.RFP, -wordSize, size))
	}

	// findWord replaces the array index in R0 with the address of that word, or exits if there is no such word.
	findWord := func() {
		emit(
			asm.StoreMem(asm.RFP, -wordSize, asm.R0, asm.Word),
			asm.LoadMapPtr(asm.R1, array),
			asm.Mov.Reg(asm.R2, asm.RFP),
			asm.Add.Imm(asm.R2, -wordSize),
			asm.FnMapLookupElem.Call(),
			asm.JEq.Imm(asm.R0, 0, end),
		)
	}

	// The program starts here. R1 points to the tracepoint's arguments, and the first one is the request.
	emit(asm.LoadMem(request, asm.R1, 0, asm.DWord))

	// Ignore requests that don't change data. Operations that change data have the lowest bit of their flags set.
	readField(asm.R0, l.flags, asm.Word)
	emit(
		asm.And.Imm(asm.R0, 1),
		asm.JEq.Imm(asm.R0, 0, end),
	)

	// Ignore requests for other devices.
	readField(asm.R0, l.minor, asm.Word)
	emit(asm.JNE.Imm(asm.R0, int32(d.minor), end))
	readField(asm.R0, l.major, asm.Word)
	emit(asm.JNE.Imm(asm.R0, loopMajor, end))

	// Get the request's size in sectors, and ignore it if it's empty or too large.
	readField(count, l.bytes, asm.Word)
	emit(
		asm.Div.Imm(count, sectorSize),
		asm.JEq.Imm(count, 0, end),
		asm.JGT.Imm(count, maxRequestChunks*sectorsPerChunk, end),
	)

	// Add the sectors to the counter in word 0. Do that before setting any marks, so that anyone who sees a mark also
	// sees that its write is under way.
	emit(asm.Mov.Imm(asm.R0, 0))
	findWord()
	emit(asm.StoreXAdd(asm.R0, count, asm.DWord))

	// Compute the first and last chunks that the request touches. From here on, count is the loop counter.
	readField(chunk, l.sector, asm.DWord)
	emit(
		asm.Mov.Reg(last, chunk),
		asm.Add.Reg(last, count),
		asm.Sub.Imm(last, 1),
		asm.Div.Imm(chunk, sectorsPerChunk),
		asm.Div.Imm(last, sectorsPerChunk),
		asm.Mov.Imm(count, 0),
	)

	// Set the chunk's mark, which is byte chunk%wordSize of word 1+chunk/wordSize.
	emit(
		asm.Mov.Reg(asm.R0, chunk).WithSymbol(next),
		asm.Div.Imm(asm.R0, wordSize),
		asm.Add.Imm(asm.R0, 1),
	)
	findWord()
	emit(
		asm.Mov.Reg(asm.R1, chunk),
		asm.And.Imm(asm.R1, wordSize-1),
		asm.Add.Reg(asm.R0, asm.R1),
		asm.StoreImm(asm.R0, 0, 1, asm.Byte),
	)

	// Repeat with the next chunk, unless that was the last one.
	emit(
		asm.JGE.Reg(chunk, last, end),
		asm.Add.Imm(chunk, 1),
		asm.Add.Imm(count, 1),
		asm.JLE.Imm(count, maxRequestChunks, next),
	)

	emit(
		asm.Mov.Imm(asm.R0, 0).WithSymbol(end),
		asm.Return(),
	)
	return code
}
