// Package names validates and derives the identifiers that holdfast stores.
package names

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
	"uuid"
)

const maxAction = 1000

var (
	identifier  = regexp.MustCompile(`^[A-Za-z0-9_.:-]{1,64}$`)
	other       = regexp.MustCompile(`[^A-Za-z0-9_.:-]`)
	unprintable = regexp.MustCompile(`[\x00-\x1f\x7f-\x9f\x{2028}-\x{202e}\x{2066}-\x{2069}\x{feff}]`)
	keyEscaper  = strings.NewReplacer("%", "%25", " ", "%20")
)

// Identifier checks the name of a tenant, task, tool, signal or event.
func Identifier(what, name string) error {
	if !identifier.MatchString(name) {
		return fmt.Errorf("%s %.80q must be 1 to 64 characters of A-Z a-z 0-9 _ . : -", what, name)
	}
	return nil
}

// ID checks a task ID, signal ID or key.
func ID(what, id string) error {
	if id == "" || !utf8.ValidString(id) || utf8.RuneCountInString(id) > 200 || unprintable.MatchString(id) {
		return fmt.Errorf("%s %.80q must be 1 to 200 printable characters", what, id)
	}
	return nil
}

// Action checks the name of a step, call, child or patch.
func Action(name string) error {
	if name == "" || !utf8.ValidString(name) || utf8.RuneCountInString(name) > maxAction || strings.ContainsAny(name, "\x00\ufdd0") {
		return fmt.Errorf("the name %.80q must be 1 to %d characters of UTF-8, without U+0000 or U+FDD0", name, maxAction)
	}
	return nil
}

// Operation returns the ledger's name for a call or child. A name that it cannot store is shortened and hashed.
func Operation(name string) string {
	if identifier.MatchString(name) {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%.39s-%x", other.ReplaceAllString(name, "_"), sum[:12])
}

// Keyed returns the name of the signal that a keyed event becomes.
func Keyed(name, key string) (string, error) {
	if err := Identifier("event name", name); err != nil {
		return "", err
	}
	return name + "@" + keyEscaper.Replace(key), ID("event key", key)
}

// UUID returns a new version 7 UUID. These are ordered by time, so PostgreSQL adds them to index pages that are in its cache.
func UUID() string { return uuid.NewV7().String() }

// HashedUUID returns the same UUID for the same text. It has the form of version 4.
func HashedUUID(text string) string {
	sum := sha256.Sum256([]byte(text))
	id := uuid.UUID(sum[:16])
	id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80
	return id.String()
}
