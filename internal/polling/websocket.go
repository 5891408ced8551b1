package polling

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"io"
	"math"
)

// These are the parts of a WebSocket frame's header (RFC 6455, section 5.2, and RFC 7692, section 6).
const (
	// The first byte:
	finalBit      = 0x80
	compressedBit = 0x40
	opcodeBits    = 0x0f
	opcodeText    = 1
	opcodeBinary  = 2
	opcodeClose   = 8

	// The second byte, which is the length of a short frame. Otherwise it says how many bytes the length takes.
	maskedBit      = 0x80
	lengthIn2Bytes = 126
	lengthIn8Bytes = 127

	// Every frame starts with those two bytes. In a short frame from a client, the mask comes next.
	fixedHeaderLen = 2
	maskLen        = 4
)

// startsMessage reports whether a frame with this first byte starts a text or binary message.
func startsMessage(first byte) bool {
	opcode := first & opcodeBits
	return opcode == opcodeText || opcode == opcodeBinary
}

// IsWebSocketClose reports whether data, a single write by either side, is exactly one close frame.
func IsWebSocketClose(data []byte) bool {
	if len(data) < fixedHeaderLen || data[0] != finalBit|opcodeClose {
		return false
	}

	frameLen := fixedHeaderLen + int(data[1]&^maskedBit)
	if data[1]&maskedBit != 0 {
		frameLen += maskLen
	}
	return len(data) == frameLen
}

// IsWebSocketMessage reports whether a client's write begins with a text or binary frame that isn't a heartbeat.
func IsWebSocketMessage(data []byte) bool {
	const headerLen = fixedHeaderLen + maskLen // for a short frame from a client
	if len(data) < headerLen || !startsMessage(data[0]) || data[1]&maskedBit == 0 {
		return false
	}

	// Only a write that is exactly one short frame can be a heartbeat.
	payloadLen := int(data[1] &^ maskedBit)
	if len(data) != headerLen+payloadLen {
		return true
	}

	// Unmask the payload.
	mask := data[fixedHeaderLen:headerLen]
	message := bytes.Clone(data[headerLen:])
	for i := range message {
		message[i] ^= mask[i%maskLen]
	}
	return !isHeartbeat(message)
}

// WatchWebSocket is like WatchStream, for the frames that a server sends on a WebSocket. A compressed message can't be
// read, so it counts only if it's too long for a heartbeat.
func WatchWebSocket(frames io.Reader, onMessage func()) {
	var recent recentMessages
	for {
		first, length, err := readFrameHeader(frames)
		if err != nil {
			return
		}

		// Keep the start of the payload, and only a hash of the whole.
		start := make([]byte, min(length, MaxHeartbeat+1))
		if _, err := io.ReadFull(frames, start); err != nil {
			return
		}
		var hash maphash.Hash
		hash.SetSeed(seed)
		_, _ = hash.Write(start) // never fails
		if _, err := io.CopyN(&hash, frames, length-int64(len(start))); err != nil {
			return
		}

		mayBeHeartbeat := isHeartbeat(start)
		if first&compressedBit != 0 {
			mayBeHeartbeat = length <= MaxHeartbeat
		}
		if startsMessage(first) && !mayBeHeartbeat && recent.add(hash.Sum64()) {
			onMessage()
		}
	}
}

// readFrameHeader returns the first byte of a server's frame, and the length of its payload.
func readFrameHeader(r io.Reader) (first byte, length int64, err error) {
	var header [2]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return 0, 0, err
	}

	// The length takes one, two or eight bytes. Put them at the end of a 64-bit number.
	var bigEndian [8]byte
	switch header[1] {
	case lengthIn2Bytes:
		_, err = io.ReadFull(r, bigEndian[6:])
	case lengthIn8Bytes:
		_, err = io.ReadFull(r, bigEndian[:])
	default:
		bigEndian[7] = header[1]
	}
	return header[0], int64(binary.BigEndian.Uint64(bigEndian[:]) & math.MaxInt64), err
}
