package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/gpu"
	"berth/model"
	"berth/test/support/tier"
)

// clientOf returns the client of a daemon with fixed answers by path.
func clientOf(t *testing.T, answers map[string]any) *client.Client {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(answers[strings.TrimPrefix(r.URL.Path, "/berth/v1")])
	}))
	t.Cleanup(server.Close)
	cl, err := client.New(client.Options{Addr: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	return cl
}

func page[T any](items ...T) client.Page[T] { return client.Page[T]{Items: items} }

// TestVerifyAudit checks the chain over an export and the state, which both have record 2.
func TestVerifyAudit(t *testing.T) {
	tier.Invariant(t)
	var records []model.AuditRecord
	var lines []string
	for number, before := uint64(1), ""; number <= 3; number++ {
		r := model.AuditRecord{Number: number, Actor: "anna"}
		r.Hash = r.ChainHash(before)
		line, _ := json.Marshal(r)
		records, lines, before = append(records, r), append(lines, string(line)), r.Hash
	}
	cl := clientOf(t, map[string]any{"/audit": page(records[2], records[1])})
	// forge returns the line of a record of mallory with a correct hash.
	forge := func(number uint64) string {
		r := model.AuditRecord{Number: number, Actor: "mallory"}
		r.Hash = r.ChainHash(records[number-2].Hash)
		line, _ := json.Marshal(r)
		return string(line)
	}
	join := func(lines ...string) string { return strings.Join(lines, "\n") }
	for export, want := range map[string]string{
		join(lines[0], lines[1], lines[0], lines[1], "\x00\x00", ""):              "verified 3 audit records (through record 3)",
		join(lines[0], lines[1], strings.Replace(lines[0], "anna", "mallory", 1)): "audit.jsonl:3: two different audit records are numbered 1",
		join(lines[0], lines[1], forge(2)):                                        "two different audit records are numbered 2",
		join(lines[0], forge(2)):                                                  "two different audit records are numbered 2",
		join(lines[1], lines[0]):                                                  "record 1 follows record 2",
		join(lines[0], lines[1], lines[2], forge(4)):                              "the cluster's log ends at 3",
		join(lines[0], `{"actor":"mallory"}`):                                     "no sequence number",
		join(lines[0], `{"number":"1","actor":"mallory"}`):                        "invalid audit record",
		join(lines[0], forge(2)+" x"):                                             "invalid audit record",
		strings.Replace(lines[0], `"actor"`, `"actor":"mallory","ACTOR"`, 1):      "was modified",
		lines[0] + "\n{\"cut\n" + lines[1]:                                        "verified 3 audit records (through record 3)",
		strings.Replace(lines[0], "anna", "mallory", 1):                           "was modified",
	} {
		file := filepath.Join(t.TempDir(), "audit.jsonl")
		if err := os.WriteFile(file, []byte(export), 0o600); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		err := verifyAudit(t.Context(), &cli.App{Printer: &output.Printer{Stdout: &out}}, cl, file)
		if got := fmt.Sprint(out.String(), err); !strings.Contains(got, want) {
			t.Errorf("%s, want %s", got, want)
		}
	}
	for last, want := range map[int][]uint64{0: {2, 3}, 1: {3}} {
		latest, err := latestAudit(t.Context(), cl, client.ListOptions{}, "", last)
		if got := output.Map(latest, func(r model.AuditRecord) uint64 { return r.Number }); err != nil || !slices.Equal(got, want) {
			t.Errorf("--last %d: %v, %v", last, got, err)
		}
	}
}

// TestLostVolumes checks which volumes the question of berth admin node remove names.
func TestLostVolumes(t *testing.T) {
	cl := clientOf(t, map[string]any{"/nodes/full": model.Node{ID: "n1"}, "/nodes/empty": model.Node{ID: "n3"}, "/volumes": page(
		model.Volume{Name: "lost", Node: "n1", OnDisk: true, SizeMiB: 1},
		model.Volume{Name: "planned", Node: "n1"},
		model.Volume{Name: "elsewhere", Node: "n2", OnDisk: true})})
	for node, want := range map[string]string{"full": ", along with the data in lost (1 MiB)", "empty": ""} {
		if got, err := describeVolumesOn(t.Context(), cl, node); err != nil || got != want {
			t.Errorf("%s: %q, %v", node, got, err)
		}
	}
}

func TestCountsOfDevices(t *testing.T) {
	devices := make([]gpu.Device, 4)
	for i := range devices {
		devices[i].UUID, devices[i].Type, devices[i].State = fmt.Sprint(i), "A100", gpu.Free
	}
	devices[1].Parent, devices[1].Type = "0", "slice"
	devices[2].Missing = true
	devices[3].Health = gpu.Unhealthy
	if got := deviceCounts(devices); got != "3 (3 free), 2 unhealthy or missing" {
		t.Error(got)
	}
	if got := inventoryText(devices); got != "1×A100, 1×slice" {
		t.Error(got)
	}
}
