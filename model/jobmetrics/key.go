package jobmetrics

import "bytes"

// heldOutWords are the words that mark a metric as measured on data that wasn't trained on.
var heldOutWords = [][]byte{[]byte("val"), []byte("valid"), []byte("validation"), []byte("eval"), []byte("test")}

// headlineWords are the words that make a metric likely to be the one that runs are compared by.
var headlineWords = append([][]byte{[]byte("loss")}, heldOutWords...)

// IsHeadline reports whether a metric is likely to be one that runs are compared by, because its name has a word such
// as val, test or loss. It has to be a whole word, because a transformer's layers have names like "attention.value".
func IsHeadline(name []byte) bool { return hasWord(name, headlineWords) }

// IsHeldOut reports whether a metric's name has a word such as val or test.
func IsHeldOut(name []byte) bool { return hasWord(name, heldOutWords) }

func hasWord(name []byte, words [][]byte) bool {
	notLetter := func(r rune) bool { return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') }
	for word := range bytes.FieldsFuncSeq(name, notLetter) {
		for _, wanted := range words {
			if len(word) == len(wanted) && bytes.EqualFold(word, wanted) {
				return true
			}
		}
	}
	return false
}
