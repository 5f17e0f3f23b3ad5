// Package setting has the settings that each version of the defaults turns on.
package setting

import "slices"

// Setting lists the versions that have it.
type Setting []string

// In reports whether the version has the setting.
func (s Setting) In(version string) bool { return slices.Contains(s, version) }

// BEGIN scripts/sdk-tables: settings

var Versions = []string{"0.5", "0.6", "0.7"}

var PreserveTypes = Setting{"0.6", "0.7"}
var UnlimitedAttempts = Setting{"0.6", "0.7"}
var UnlimitedToolAttempts = Setting{"0.6", "0.7"}
var InheritAttempts = Setting{"0.6", "0.7"}
var LongBackoff = Setting{"0.6", "0.7"}
var FreeRetryAfter = Setting{"0.6", "0.7"}
var RetryNow = Setting{"0.6", "0.7"}
var WaitWhenDiverged = Setting{"0.6", "0.7"}
var HoldOnFailure = Setting{"0.6", "0.7"}
var DeclareDefaults = Setting{"0.6", "0.7"}
var LimitedSlots = Setting{"0.6", "0.7"}
var ParallelBuilds = Setting{"0.6", "0.7"}
var SurviveDisconnect = Setting{"0.6", "0.7"}
var OwnedNames = Setting{"0.7"}
var RetireWhenStuck = Setting{"0.7"}
var ToolsOfOtherPods = Setting{"0.6", "0.7"}
var StrictAwait = Setting{"0.6", "0.7"}
var ExactRetryRules = Setting{"0.6", "0.7"}
var StrictEntityState = Setting{"0.6", "0.7"}
var StrictEntityEvents = Setting{"0.6", "0.7"}
var GiveWay = Setting{"0.7"}
var MoveAfterError = Setting{"0.7"}
var WaitForAccount = Setting{"0.7"}
var WaitForCancelled = Setting{"0.7"}
var LimitRetryAfter = Setting{"0.7"}

// END scripts/sdk-tables
