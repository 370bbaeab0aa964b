set(ENGRAM_MOSTLY_WAITS ON)
engram_library(imports DEPS capture repository maintenance EXTERNAL LibArchive::LibArchive)
target_compile_definitions(imports PRIVATE ENGRAM_VERSION="${PROJECT_VERSION}")
