package openapi

import (
	"encoding/json"
	"testing"
)

func TestForClients(t *testing.T) {
	type Inner struct {
		List     []int `json:"list"`
		Optional []int `json:"optional,omitzero"`
		Internal int   `json:"internal,omitzero" api:"-"`
	}
	type outer struct {
		Inner
		Map    map[string]int   `json:"map"`
		Lists  map[string][]int `json:"lists"`
		Items  []*Inner         `json:"items,omitempty"`
		Absent *Inner           `json:"absent,omitempty"`
		Null   *int             `json:"null"`
	}
	row := &outer{Lists: map[string][]int{"a": nil}, Items: []*Inner{{List: []int{1}, Internal: 1}, {}}}
	encode := func(v any) string {
		text, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	before := encode(row)
	const want = `{"list":[],"map":{},"lists":{"a":[]},"items":[{"list":[1]},{"list":[]}],"null":null}`
	if got := encode(ForClients(row)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if after := encode(row); after != before {
		t.Errorf("the row was changed from %s to %s", before, after)
	}
}
