package simhost

import (
	"bufio"
	"context"
	"fmt"
	"html"
	"net"
	"net/http"

	"berth/model"
)

// placeholderPage is the format of the page that Dial serves. Its arguments are the instance's name and the port.
const placeholderPage = `<!doctype html><html lang="en"><meta charset="utf-8"><meta name="color-scheme" content="light dark"><title>%[1]s</title>
<body style="font: 16px system-ui; max-width: 36em; margin: 20vh auto; padding: 0 1em"><main><h1>%[1]s</h1>
<p>On a real cluster, this URL opens the app on port %[2]d of the instance, such as Jupyter. The demo doesn't run any apps.</p></main>`

// Dial implements [model.NodeService]. Every port answers one HTTP request with a placeholder page.
func (h *Host) Dial(_ context.Context, run string, port int, _ model.PortUse) (model.Stream, error) {
	c, _ := h.container(run)
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		if _, err := http.ReadRequest(bufio.NewReader(server)); err != nil {
			return
		}

		page := fmt.Sprintf(placeholderPage, html.EscapeString(c.name), port)
		fmt.Fprintf(server,
			"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s",
			len(page), page)
	}()
	return pipe{client}, nil
}

// pipe is a [model.Stream]. Its CloseWrite is a no-op, which is fine because the server in Dial never waits for EOF.
type pipe struct{ net.Conn }

func (pipe) CloseWrite() error { return nil }
