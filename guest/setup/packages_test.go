package setup

import "testing"

// installSix leaves the files that uv does for a wheel in the project, and like uv, keeps them once they're there.
const installSix = createVenv + `; wheel=$(head -1 deps.txt | cut -c3-); site=.venv/lib/python3.12/site-packages
if [ ! -e $site ]; then
	mkdir -p $site/six-1.dist-info
	cp $wheel $site/six.py
	printf 'six.py,sha256=x,1\n__pycache__/six.pyc,,\n' >$site/six-1.dist-info/RECORD
	echo '{"url": "file://'$PWD/$wheel'", "archive_info": {}}' >$site/six-1.dist-info/direct_url.json
fi
if grep -q uninstall deps.txt; then rm $site/six.py; fi`

func TestUpdateStartsOverIfAnInstallerKeptTheWrongFiles(t *testing.T) {
	const wheel = "vendor/six-1.whl"
	for _, test := range []struct {
		what, deps, wheelContent string
		startOver                bool
	}{
		{"another package", "./" + wheel + "\ntqdm", "patched", false},
		{"a rebuilt wheel", "./" + wheel, "patched again", true},
		{"a return to the release", "# ./" + wheel + "\nsix==1", "patched", true},
		{"a shared file was deleted", "./" + wheel + "\nuninstall", "patched", true},
	} {
		// The update in between doesn't read the wheel.
		root := newImageRoot(t)
		root.changes = files{"deps.txt": "./" + wheel, wheel: "patched"}
		for range 2 {
			_, _, err := root.build(installSix)
			must(t, err)
		}

		root.changes = files{"deps.txt": test.deps, wheel: test.wheelContent}
		_, report, err := root.build(installSix)
		must(t, err)
		if report.StartOver != test.startOver {
			t.Errorf("%s: got %+v", test.what, report)
		}
	}
}
