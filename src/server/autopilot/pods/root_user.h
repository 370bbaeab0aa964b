// Turns auth on from inside a member, before its client port opens. Blocking; one thread.
#pragma once

#include "absl/status/status.h"
#include "member/member.h"
#include "pods/release.h"

namespace pods {

// Requires that `member` has caught up. OK once auth is on, or if the release asks for none. Where
// auth is on already it changes nothing. After an error, call it again.
absl::Status EnsureAuth(member::Member& member, Release& release, int bcrypt_cost);

}  // namespace pods
