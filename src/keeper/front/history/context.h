// These are operations like those of `ops` (see ops/context.h), written with the same names.
#pragma once

#include "ops/backups.h"
#include "ops/context.h"
#include "ops/error.h"
#include "ops/point.h"

namespace history {

using ops::Backups;
using ops::Context;
using ops::EndOfChangesText;
using ops::EndOfShownSecond;
using ops::Exit;
using ops::ExitOf;
using ops::Failure;
using ops::FindPoint;
using ops::ParseRangeEnd;
using ops::ParseTimeline;
using ops::PointRequest;
using ops::RecordingFetcher;
using ops::WithExit;
using enum ops::Exit;

}  // namespace history
