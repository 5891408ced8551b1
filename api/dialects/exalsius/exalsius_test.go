package exalsius

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"berth/api"
)

// Clients accept the protocol SSH from version 1.34.4 on.
func TestVersionBoundary(t *testing.T) {
	for version, want := range map[string]bool{
		"": false, "x": false, "0.99.9": false, "1.23.0": false, "1.34": false, "1.34.3": false, "1.34.4": true, "1.35": true, "1.46.0": true, "2": true,
	} {
		if got := (&Caller{API: version}).knowsSSH(); got != want {
			t.Errorf("version %q: %t, want %t", version, got, want)
		}
		if got := (&Caller{Agent: "OpenAPI-Generator/" + version + "/python"}).knowsSSH(); got != want {
			t.Errorf("User-Agent with version %q: %t, want %t", version, got, want)
		}
	}
}

func TestUnitBoundaries(t *testing.T) {
	for _, c := range []struct{ used, total, occupied, available int32 }{
		{0, 3000, 0, 3}, {1, 3000, 1, 2}, {1000, 3000, 1, 2}, {1001, 3000, 2, 1}, {3000, 3000, 3, 0}, {4000, 3000, 4, 0},
	} {
		occupied, available := splitCapacity(int64(c.used), int64(c.total), 1000)
		if *occupied != c.occupied || *available != c.available {
			t.Errorf("%d of %d: %d occupied, %d available; want %d and %d", c.used, c.total, *occupied, *available, c.occupied, c.available)
		}
	}
}

func TestLineBoundary(t *testing.T) {
	for length, want := range map[int]int{maxLine - 1: 0, maxLine: 1} {
		var out bytes.Buffer
		l := &lineWriter{to: json.NewEncoder(&out)}
		if _, err := l.Write([]byte(strings.Repeat("x", length))); err != nil {
			t.Fatal(err)
		}
		if got := bytes.Count(out.Bytes(), []byte("\n")); got != want {
			t.Errorf("%d bytes without an end are sent as %d lines, want %d", length, got, want)
		}
	}
}

func TestServerErrorBoundary(t *testing.T) {
	for status, want := range map[int]string{499: "/errors/bad-request", 500: "/errors/server-error"} {
		if got := errorResponse(&api.Problem{Status: status}).Body.(Problem).Detail.Type; got != want {
			t.Errorf("status %d has type %s, want %s", status, got, want)
		}
	}
}

func TestOrderOfNodes(t *testing.T) {
	early, late := time.Unix(1, 0), time.Unix(2, 0)
	for _, c := range []struct{ field, order, want string }{
		{"", "ASC", "b c a"}, {"", "DESC", "a c b"}, {"HOSTNAME", "ASC", "a b c"},
		{"HOSTNAME", "DESC", "c b a"}, {"CREATED_AT", "ASC", "c b a"}, {"CREATED_AT", "DESC", "a b c"},
	} {
		all := []Node{{Hostname: "b", ImportTime: late}, {Hostname: "c", ImportTime: early}, {Hostname: "a", ImportTime: late}}
		(&nodesInput{SortField: c.field, OrderBy: c.order}).sort(all)
		if got := all[0].Hostname + " " + all[1].Hostname + " " + all[2].Hostname; got != c.want {
			t.Errorf("by %q %s: %s, want %s", c.field, c.order, got, c.want)
		}
	}
}
