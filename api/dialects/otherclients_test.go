package dialects_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"berth/api/dialects"
)

// sectionOf is the section of docs/reference/other-clients.md about each dialect.
var sectionOf = map[string]string{"boltz": "Boltz", "crud": "PraisonAI", "exalsius": "exalsius", "policy": "Pikarc"}

// requestRow matches a row of a table of requests: | `GET /v1/nodes` | yes |. A remark may follow the yes.
var requestRow = regexp.MustCompile("(?m)^\\| `([A-Z]+) (/[^`]*)` \\| (yes|no)(?:[.,:] [^|]+)? \\|$")

// TestOtherClientsPage requires that the tables in docs/reference/other-clients.md have each operation of a
// dialect with "yes", and that the server doesn't serve the requests with "no".
func TestOtherClientsPage(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/other-clients.md")
	if err != nil {
		t.Fatal(err)
	}
	r := newRig(t)
	for _, d := range dialects.All() {
		_, section, exists := strings.Cut(string(page), "\n## "+sectionOf[d.Name]+"\n")
		if !exists {
			t.Errorf("there is no section about %s", sectionOf[d.Name])
		}
		section, _, _ = strings.Cut(section, "\n## ")
		served := operationsOf(t, r, "/openapi/"+d.Name+".json")
		rows := requestRow.FindAllStringSubmatch(section, -1)
		if n := strings.Count(section, "\n| `"); n != len(rows) {
			t.Errorf("%s: %d of %d rows have another form than %s", sectionOf[d.Name], n-len(rows), n, requestRow)
		}
		for _, row := range rows {
			operation, works := row[2]+" "+row[1], row[3] == "yes"
			if works != slices.Contains(served, operation) {
				t.Errorf("%s: %s %s: the page says %s, but the server says otherwise", sectionOf[d.Name], row[1], row[2], row[3])
			}
			served = slices.DeleteFunc(served, func(s string) bool { return s == operation })
		}
		for _, operation := range served {
			t.Errorf("%s: no row for %s", sectionOf[d.Name], operation)
		}
	}
}
