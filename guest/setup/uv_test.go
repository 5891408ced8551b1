package setup

import "testing"

func TestAdviceForUV(t *testing.T) {
	onlyPip := environment{"PIP_INDEX_URL": "http://mirror"}
	both := environment{"PIP_INDEX_URL": "http://mirror", "UV_INDEX_URL": "http://mirror"}

	if adviceForUV("uv pip install torch", onlyPip) == "" {
		t.Error("no warning that uv ignores the mirror")
	}
	if advice := adviceForUV("uv pip install torch", both) + adviceForUV("pip install torch", onlyPip); advice != "" {
		t.Errorf("a needless warning: %s", advice)
	}
}
