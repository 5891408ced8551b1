package metricsfile

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// A TensorBoard event file is a sequence of records. Each has a header with its length and the length's checksum,
// followed by an Event protocol buffer and the event's checksum.
const (
	lengthBytes   = 8
	checksumBytes = 4
	headerBytes   = lengthBytes + checksumBytes
)

// maxEventBytes is the size above which an event is skipped unread. Only images, graphs and the like are larger.
const maxEventBytes = 64 << 10

// Field numbers from TensorBoard's event.proto, summary.proto and tensor.proto.
const (
	eventStep    = 2
	eventSummary = 5

	summaryValue = 1

	valueTag    = 1
	valueFloat  = 2
	valueTensor = 8

	tensorType    = 1
	tensorShape   = 2
	tensorContent = 4 // written by Keras
	tensorFloats  = 5 // written by PyTorch with new_style
	tensorDoubles = 6 // and with double_precision
)

// Values of tensorType.
const (
	typeFloat  = 1
	typeDouble = 2
)

// readEvents reads the scalars in an event file. It stops at the first incomplete or damaged record, as TensorBoard
// does. If it would have to read more than budget bytes, it leaves out the middle of the file.
func readEvents(file *io.SectionReader, budget int64) contents {
	r := &eventReader{table: newTable(), file: file}

	// Read from the start. Images are skipped unread, so even a file that's far larger than the budget may be finished
	// here. In case it isn't, save half of the budget for its end.
	headBudget := budget
	if file.Size() > budget {
		headBudget = budget / 2
	}
	r.seek(0)
	reachedEnd := r.readRecords(headBudget)

	// Spend the rest of the budget on the end of the file.
	hasGap := false
	if !reachedEnd {
		tail := file.Size() - (budget - headBudget)
		hasGap = tail > r.offset
		if hasGap {
			r.seek(tail)
			r.skipToRecord()
		}
		r.readRecords(math.MaxInt64)
	}

	found := r.table.contents()
	if hasGap {
		found.problem = "the TensorBoard logs are too large to read in full, so the charts skip some steps. Log less often"
	}
	return found
}

// eventReader adds the scalars in an event file to a table.
type eventReader struct {
	table  *table
	file   *io.SectionReader
	in     bufio.Reader
	offset int64  // of the next byte of in
	event  []byte // reused for each event
}

func (r *eventReader) seek(offset int64) {
	r.offset = offset
	r.in.Reset(io.NewSectionReader(r.file, offset, r.file.Size()-offset))
}

// skipToRecord advances to the next valid header, or to the end of the file.
func (r *eventReader) skipToRecord() {
	for {
		header, err := r.in.Peek(headerBytes)
		if err != nil || hasValidChecksum(header) {
			return
		}
		_, _ = r.in.Discard(1) // can't fail after Peek
		r.offset++
	}
}

// readRecords reads records until it has read more than budget bytes. It returns true if it ran out of valid records
// first.
func (r *eventReader) readRecords(budget int64) (reachedEnd bool) {
	for budget >= 0 {
		header, err := r.in.Peek(headerBytes)
		if err != nil || !hasValidChecksum(header) {
			return true
		}

		length := binary.LittleEndian.Uint64(header)
		if length > uint64(r.file.Size()-r.offset) {
			return true
		}
		size := headerBytes + int64(length) + checksumBytes

		if length > maxEventBytes {
			r.seek(r.offset + size)
			budget -= int64(r.in.Size()) // seeking wastes the buffer
			continue
		}

		r.event = slices.Grow(r.event[:0], int(size))[:size]
		_, err = io.ReadFull(&r.in, r.event)
		if err != nil || !hasValidChecksum(r.event[headerBytes:]) {
			return true
		}

		r.addEvent(r.event[headerBytes : size-checksumBytes])
		r.offset += size
		budget -= size
	}
	return false
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// maskedChecksum returns TensorFlow's variant of CRC-32C.
func maskedChecksum(data []byte) uint32 {
	sum := crc32.Checksum(data, castagnoli)
	return (sum>>15 | sum<<17) + 0xa282ead8
}

// hasValidChecksum reports whether data ends with the checksum of the bytes before it.
func hasValidChecksum(data []byte) bool {
	end := len(data) - checksumBytes
	return maskedChecksum(data[:end]) == binary.LittleEndian.Uint32(data[end:])
}

func (r *eventReader) addEvent(event []byte) {
	step, _ := protowire.ConsumeVarint(field(event, eventStep, protowire.VarintType))

	rest := field(event, eventSummary, protowire.BytesType)
	for len(rest) > 0 {
		var entry []byte
		entry, rest = nextField(rest, summaryValue, protowire.BytesType)
		if number, ok := scalarOf(entry); ok {
			r.addScalar(field(entry, valueTag, protowire.BytesType), int64(step), number) // #nosec G115 -- it's an int64
		}
	}
}

func (r *eventReader) addScalar(tag []byte, step int64, number float64) {
	lightningPlaceholder := number == -1 && bytes.Equal(tag, []byte("hp_metric"))
	if lightningPlaceholder {
		return
	}

	s := r.table.find(tag)
	if s == nil {
		return
	}
	if s.count == 0 {
		s.isAxis = isProgress(s.name)
	}
	s.add(value{number: number, isNumber: true}, position{axis: "step", step: float64(step)})
}

// scalarOf returns the number in one of a summary's values, if it's a plain float or a tensor without dimensions.
func scalarOf(entry []byte) (number float64, ok bool) {
	data := field(entry, valueFloat, protowire.Fixed32Type)
	dataType := uint64(typeFloat)

	if tensor := field(entry, valueTensor, protowire.BytesType); tensor != nil {
		if len(field(tensor, tensorShape, protowire.BytesType)) > 0 {
			return 0, false
		}
		dataType, _ = protowire.ConsumeVarint(field(tensor, tensorType, protowire.VarintType))
		data = dataOf(tensor)
	}

	switch {
	case dataType == typeFloat && len(data) == 4:
		return float64(math.Float32frombits(binary.LittleEndian.Uint32(data))), true
	case dataType == typeDouble && len(data) == 8:
		return math.Float64frombits(binary.LittleEndian.Uint64(data)), true
	}
	return 0, false
}

// dataOf returns the bytes of a tensor's numbers.
func dataOf(tensor []byte) []byte {
	for _, number := range []protowire.Number{tensorContent, tensorFloats, tensorDoubles} {
		if data := field(tensor, number, protowire.BytesType); data != nil {
			return data
		}
	}
	return nil
}

// field returns the encoded value of a message's first field with the given number and type, or nil if there is none.
func field(message []byte, number protowire.Number, wireType protowire.Type) []byte {
	data, _ := nextField(message, number, wireType)
	return data
}

// nextField is like field, and also returns the part of the message after the field.
func nextField(message []byte, number protowire.Number, wireType protowire.Type) (data, rest []byte) {
	for len(message) > 0 {
		foundNumber, foundType, tagSize := protowire.ConsumeTag(message)
		if tagSize < 0 || foundType == protowire.StartGroupType { // skipping a group is recursive, and events have none
			return nil, nil
		}
		message = message[tagSize:]

		size := protowire.ConsumeFieldValue(foundNumber, foundType, message)
		if size < 0 {
			return nil, nil
		}
		data = message[:size]
		message = message[size:]

		if foundNumber != number || foundType != wireType {
			continue
		}
		if wireType == protowire.BytesType {
			data, _ = protowire.ConsumeBytes(data)
		}
		return data, message
	}
	return nil, nil
}
