package main

import (
	"os"
	"strings"
	"testing"
)

func TestPageHasTheFiguresOfOneRun(t *testing.T) {
	old, err := os.ReadFile("../../" + pageFile)
	if err != nil {
		t.Fatal(err)
	}
	page := replaceFigures(string(old), "a test", []result{newResult("start", 3, "ms").beside(2).ratioAtMost(1), newResult("memory", 5, "MiB")})
	const want = "a test.\n\n| Benchmark | Result | Baseline | Ratio | Goal | Met |\n|---|---|---|---|---|---|\n" +
		"| start | 3 ms | 2 | 1.5 | ratio ≤ 1 | **no** |\n| memory | 5 MiB | | |  |  |\n"
	if !strings.HasPrefix(page, "# Performance") || !strings.HasSuffix(page, want) || strings.Count(page, "| Benchmark |") != 1 {
		t.Error(page)
	}
}
