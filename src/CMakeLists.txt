# The wings; README.md says what each is for.
foreach(wing common storage server keeper programs)
  add_subdirectory(${wing})
endforeach()
