package api

import "testing"

func TestUnmarshalJSON(t *testing.T) {
	const exact = 1 << 53
	for text, want := range map[string]int64{
		"20": 20, "20.0": 20, "2e1": 20, "2.5E+1": 25, "-1.0": -1, "0.0": 0, "9007199254740992.0": exact, "9007199254740993": exact + 1,
	} {
		var got struct {
			Name string
			N    int64
		}
		if err := unmarshalJSON([]byte(`{"Name":"2e1 \"1.0","N":`+text+`}`), &got); err != nil || got.N != want || got.Name != `2e1 "1.0` {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
	for _, text := range []string{"0.5", "9007199254740994.0", "1e99", "1e999", `"1"`, "1.", "true"} {
		if err := unmarshalJSON([]byte(text), new(int64)); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}
