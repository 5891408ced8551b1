// Package quantity parses sizes, CPU counts, dollar amounts, durations and times from flags. For formatting such
// values, see package words.
package quantity

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"berth/internal/words"
	"berth/model"
)

// mibPer maps each unit to its size in MiB. berth treats GB and GiB alike, as 1024 MiB.
var mibPer = map[string]int64{
	"":    1,
	"M":   1,
	"MB":  1,
	"MI":  1,
	"MIB": 1,
	"G":   1 << 10,
	"GB":  1 << 10,
	"GI":  1 << 10,
	"GIB": 1 << 10,
	"T":   1 << 20,
	"TB":  1 << 20,
	"TI":  1 << 20,
	"TIB": 1 << 20,
}

// parseSize parses a size such as "512MiB", "16GB" or "1.5GiB", rounding up to a whole MiB. Only 0 may omit the unit.
func parseSize(text string) (mib int64, err error) {
	text = strings.TrimSpace(text)
	unitAt := strings.IndexFunc(text, func(c rune) bool { return c != '.' && (c < '0' || c > '9') })
	if unitAt < 0 {
		unitAt = len(text)
	}

	number, err := strconv.ParseFloat(text[:unitAt], 64)
	mibPerUnit, known := mibPer[strings.ToUpper(strings.TrimSpace(text[unitAt:]))]
	if err != nil || !known {
		return 0, fmt.Errorf("invalid size %q (expected a number with MiB, GiB or TiB, e.g. 512MiB)", text)
	}
	if unitAt == len(text) && number != 0 {
		return 0, fmt.Errorf("size %s needs a unit, e.g. %[1]sGiB or %[1]sMiB", text)
	}

	size := math.Ceil(number * float64(mibPerUnit))
	if size > model.MaxStorageMiB {
		return 0, fmt.Errorf("%q exceeds the maximum of %s", text, words.Size(model.MaxStorageMiB))
	}
	return int64(size), nil
}

// parseCores parses a number of cores such as "1.5" or "500m", and returns it in millicores.
func parseCores(text string) (milli int64, err error) {
	text = strings.TrimSpace(text)
	if thousandths, ok := strings.CutSuffix(text, "m"); ok {
		n, err := strconv.ParseUint(thousandths, 10, 31)
		if err != nil {
			return 0, notCores(text)
		}
		return int64(n), nil
	}

	whole, decimals, _ := strings.Cut(text, ".")
	cores, err := strconv.ParseUint(whole, 10, 31)
	if len(decimals) > 3 || err != nil {
		return 0, notCores(text)
	}

	padded := decimals + "000"
	thousandths, err := strconv.ParseUint(padded[:3], 10, 16)
	if err != nil {
		return 0, notCores(text)
	}
	return int64(cores)*1000 + int64(thousandths), nil
}

func notCores(text string) error {
	return fmt.Errorf("invalid CPU count %q (expected e.g. 2 or 1.5, with up to three decimal places)", text)
}

// parseGPUFraction parses a fraction of one GPU such as "25%", and returns it in thousandths.
func parseGPUFraction(text string) (milli int64, err error) {
	percent, err := strconv.Atoi(strings.TrimSuffix(text, "%"))
	if err != nil || !strings.HasSuffix(text, "%") || percent < 1 || percent > 100 {
		return 0, fmt.Errorf("invalid GPU fraction %q (expected 1%% to 100%%)", text)
	}
	return int64(10 * percent), nil
}

// parseCount parses a non-negative integer. Its error mentions "none", which the callers handle before calling it.
func parseCount(text string) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 {
		return 0, errors.New(`must be a whole number or "none"`)
	}
	return n, nil
}

// ParseUSD parses a dollar amount into millionths of a dollar. Its error doesn't name a field, so that the caller can
// name the flag.
func ParseUSD(text string) (micro int64, err error) {
	// model.ParseUSD reports errors by field name. Pass an empty name, and extract the bare message.
	micro, err = model.ParseUSD("", text)
	if e, ok := errors.AsType[*model.Error](err); ok {
		return 0, errors.New(e.Fields[""])
	}
	return micro, err
}
