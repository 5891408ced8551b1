package words

import (
	"fmt"
	"strings"
)

// These functions format flag values for the commands that berth suggests. The values contain no spaces and aren't
// rounded, so cmd/berth/quantity parses them back to the same number.

// FlagSize formats a size in MiB using the largest unit that needs no fraction, such as "13GiB".
func FlagSize(mib int64) string {
	switch {
	case mib == 0 || mib%(1<<10) != 0:
		return fmt.Sprintf("%dMiB", mib)
	case mib%(1<<20) != 0:
		return fmt.Sprintf("%dGiB", mib>>10)
	}
	return fmt.Sprintf("%dTiB", mib>>20)
}

// FlagMoney formats micro-USD as a flag value, such as "80" or "12.50".
func FlagMoney(micro int64) string { return strings.TrimSuffix(DecimalMoney(micro), ".00") }

// DecimalMoney is like ExactMoney, but returns a plain number for CSV and JSON, such as "1250.50".
func DecimalMoney(micro int64) string {
	number := strings.Replace(ExactMoney(micro), "$", "", 1)
	return strings.ReplaceAll(number, ",", "")
}
