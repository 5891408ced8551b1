package jobmetrics

import "bytes"

// keyWords are the words that make a metric likely to be the one that runs are compared by.
var keyWords = [][]byte{
	[]byte("val"), []byte("valid"), []byte("validation"), []byte("eval"), []byte("test"), []byte("loss"),
}

// IsKey reports whether a metric's name has a word such as val, test or loss. It has to be a whole word, because the
// layers of a transformer have names like "attention.value".
func IsKey(name []byte) bool {
	notLetter := func(r rune) bool { return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') }
	for word := range bytes.FieldsFuncSeq(name, notLetter) {
		for _, keyWord := range keyWords {
			if len(word) == len(keyWord) && bytes.EqualFold(word, keyWord) {
				return true
			}
		}
	}
	return false
}
