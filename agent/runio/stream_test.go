package runio

import (
	"io"
	"net"
	"testing"

	"berth/model"
)

func TestMessagesCountAndHeartbeatsDoNot(t *testing.T) {
	frame := func(opcode byte, message string) string {
		data := []byte{0x80 | opcode, 0x80 | byte(len(message)), 1, 2, 3, 4}
		for i := range len(message) {
			data = append(data, message[i]^data[2+i%4])
		}
		return string(data)
	}
	for _, c := range []struct {
		use   model.PortUse
		data  string
		isUse bool
	}{
		{model.PortWebSocket, frame(1, `{"text":"ping me"}`), true},
		{model.PortWebSocket, frame(1, "你好"), true},
		{model.PortWebSocket, frame(1, `{"type": "ping"}`), false},
		{model.PortWebSocket, frame(1, "3"), false},
		{model.PortWebSocket, frame(10, "hello"), false},
		{model.PortStream, frame(1, "hello"), false},
		{model.PortEvents, "event: token\ndata: hello\n\n", true},
		{model.PortEvents, ": ping\n\ndata: keep-alive\n\n", false},
	} {
		ours, echo := net.Pipe()
		go func() { _, _ = io.Copy(echo, echo) }()
		s := &countedStream{Conn: ours, use: c.use, traffic: &traffic{}, end: func() {}}
		_, _ = io.WriteString(s, c.data)
		_, _ = io.ReadFull(s, make([]byte, len(c.data)))
		if s.Close(); s.traffic.lastUse().IsZero() == c.isUse {
			t.Errorf("%s %q: want use to be %t", c.use, c.data, c.isUse)
		}
	}
}
