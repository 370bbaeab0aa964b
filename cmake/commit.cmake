# cmake -DSOURCE_DIR=DIR -DOUTPUT=FILE -P commit.cmake: writes the definition of build_info::Commit(), unless FILE already has the same content.
cmake_minimum_required(VERSION 3.23)

# `git archive` replaces this placeholder with the commit (see .gitattributes).
set(commit "$Format:%H$")
set(changes "")

# Without .git of their own, the sources may lie inside some other repository, whose commit is not ours.
if(EXISTS "${SOURCE_DIR}/.git")
  execute_process(COMMAND git -C "${SOURCE_DIR}" rev-parse HEAD OUTPUT_VARIABLE commit OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
  execute_process(COMMAND git -C "${SOURCE_DIR}" --no-optional-locks status --porcelain --untracked-files=no OUTPUT_VARIABLE changes ERROR_QUIET)
endif()

if(commit MATCHES "^[0-9a-f]+$")
  string(SUBSTRING "${commit}" 0 12 commit)
  if(NOT changes STREQUAL "")
    string(APPEND commit "-dirty")
  endif()
else()
  set(commit "unknown")
endif()

file(CONFIGURE OUTPUT "${OUTPUT}" CONTENT [[
#include "build_info/build_info.h"

const char* build_info::Commit() { return "@commit@"; }
]] @ONLY)
