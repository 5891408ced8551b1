package secretscan

import "testing"

func TestTokensInSettings(t *testing.T) {
	const token = "hf_" + "FAKEabcdefghijklmnopqrstuvwxyz0123"
	for _, c := range []struct {
		name, text string
		found      bool
	}{
		{"/root/.bashrc", "export HF=" + token, true},
		{"/home/anna/.zshrc", "export WANDB_API_KEY=0123456789abcdef", true},
		{"/opt/app/.env", "HF=" + token, true},
		{"/opt/lib/.git/modules/sub/config", "url = https://" + token + "@host/x", true},
		{"/etc/pip.conf", "index-url = https://anna:Xy81kQp2zz@host", true},
		{"/root/.bashrc", "export HF_TOKEN=$(cat /run/token) PASSWORD=$PASSWORD_OF_2024", false},
		{"/root/.bashrc", "# export HF_TOKEN=hf_your_token_goes_right_here", false},
		{"/etc/pip.conf", "# https://user:password@host https://host:8080/a@b", false},
		{"/opt/lib/client.py", token, false},
		{"/opt/app/node_modules/dotenv/.env", token, false},
		{"/opt/lib/tests/.env", token, false},
		{"/root/.nvm/README.md", token, false},
	} {
		s := NewScanner(Search{})
		if IsSettingsFile(c.name, "") {
			s.ScanSettings(c.name, []byte(c.text))
		}
		if found := len(s.Findings()) > 0; found != c.found {
			t.Errorf("%q in %s: found is %t, want %t", c.text, c.name, found, c.found)
		}
	}
}
