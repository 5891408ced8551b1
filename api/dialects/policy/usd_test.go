package policy

import (
	"encoding/json"
	"math/rand/v2"
	"strconv"
	"testing"

	"berth/model"
)

// Amounts keep their exact value in both directions. Up to 15 digits, a billion USD, a client
// may store the amount as a float64.
func TestUSDIsExact(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 20_000 {
		micro := random.Int64N(1e15) >> random.IntN(50)
		text, err := json.Marshal(usd(micro))
		if err != nil {
			t.Fatal(err)
		}
		asFloat, err := strconv.ParseFloat(string(text), 64)
		if err != nil {
			t.Fatal(err)
		}
		for _, sent := range []string{string(text), strconv.FormatFloat(asFloat, 'g', -1, 64), strconv.FormatFloat(asFloat, 'e', -1, 64)} {
			if got, err := microUSD("f", new(json.Number(sent))); err != nil || *got != micro {
				t.Fatalf("%d micro-USD is sent as %s and read as %d, %v", micro, sent, orZero(got), err)
			}
		}
	}
	for text, want := range map[string]int64{
		"0": 0, "-0.0": 0, "0e999999999999": 0, "1e-6": 1, "1.50000000": 1_500_000, "0.000000000001e12": 1_000_000, "9007199254.740991": model.MaxMoney,
		"110.00000000000001": 110_000_000, "0.30000000000000004": 300_000, "19.999999999999996": 20_000_000, "0.0000015": 2, "0.00000149": 1,
		"1e-7": 0, "5e-7": 1, "1e-9223372036854775809": 0, "9007199254.7409914": model.MaxMoney,
		"9007199254.7409915": -1, "9007199254.740992": -1, "1e10": -1, "1e9223372036854775807": -1,
	} {
		got, err := microUSD("f", new(json.Number(text)))
		if refused := model.CodeOf(err) == model.CodeInvalid; refused != (want < 0) || !refused && *got != want {
			t.Errorf("%s: %d, %v, want %d", text, orZero(got), err, want)
		}
	}
}
