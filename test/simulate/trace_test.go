package simulate

import (
	"strings"
	"testing"
)

func TestBadRowsAreNamedByTheirPlace(t *testing.T) {
	for _, test := range []struct{ file, want string }{
		{"", "f.csv is empty"},
		{"sn,cpu_milli,memory_mib,gpu\na,1,2,x\n", `f.csv:2:7: gpus: "x" is no whole number`},
		{"sn,cpu_milli,memory_mib,gpu\na,1,2,3\nb,1,-2,3\n", "f.csv:3:5: memory_mib: -2 is negative"},
		{"sn,cpu_milli,memory_mib,gpu\na,1,2\n", "f.csv:2:1: wrong number of fields"},
		{"sn,cpu_milli,memory_mib\na,1,2\n", "f.csv:1:1: gpus: the file has no such column"},
		{"sn;CPU milli;memory_mib;gpu\na;1;2;3\n", `f.csv:1:1: cpu_milli: the file has no such column: rename "CPU milli"`},
		{"sn,cpu_milli,memory_mib,gpu\n,1,2,3\n", "f.csv:2:1: node: is empty"},
	} {
		if _, err := ReadNodes("f.csv", strings.NewReader(test.file)); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%q: %v, want %s", test.file, err, test.want)
		}
	}
	_, err := ReadRequests("f.csv", strings.NewReader("num_gpu,gpu_milli,cpu_milli,memory_mib\n2,500,1,1\n"))
	if err == nil || !strings.Contains(err.Error(), "f.csv:2:3: gpu_milli: 500 with num_gpu 2") {
		t.Error(err)
	}
}

// TestFilesOfSpreadsheets reads files as spreadsheets write them.
func TestFilesOfSpreadsheets(t *testing.T) {
	for _, file := range []string{"sn,cpu_milli,memory_mib,gpu\na,1,2,3\n",
		"\uFEFFsn;cpu_milli;memory_mib;gpu\r\na;1;2;3\r\n", "sn\tcpu_milli \tmemory_mib\tgpu\na\t1\t 2\t3"} {
		nodes, err := ReadNodes("f.csv", strings.NewReader(file))
		if err != nil || len(nodes) != 1 || nodes[0].Name != "a" || nodes[0].CPUMilli != 1 || nodes[0].MemoryMiB != 2 || nodes[0].GPUs != 3 {
			t.Errorf("%q: %+v, %v", file, nodes, err)
		}
	}
}
