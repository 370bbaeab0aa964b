# Production agents and operations over a model cluster and model stores: README.md.
if(NOT ENGRAM_FUZZ)
  add_library(keeper_model STATIC model_cluster.cc model_network.cc)
  target_include_directories(keeper_model PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
  target_link_libraries(keeper_model PUBLIC capture test_support)
  engram_compile(keeper_model)

  add_executable(keeper_sim bundle_checks.cc checker.cc faults.cc machine.cc main.cc membership_checks.cc membership_faults.cc model_store.cc planted.cc signature_cache.cc simulation.cc world.cc)
  target_link_libraries(keeper_sim PRIVATE keeper_model ops stores_testing)
  target_link_options(keeper_sim PRIVATE LINKER:--wrap=crypto_sign_verify_detached)
  engram_compile(keeper_sim)

  add_executable(keeper_year_store ${PROJECT_SOURCE_DIR}/bench/keeper/year_store.cc)
  target_link_libraries(keeper_year_store PRIVATE keeper_model agent stores_testing)
  engram_compile(keeper_year_store)

  function(keeper_sim_test name)
    add_test(NAME ${name} COMMAND keeper_sim ${ARGN})
    set_tests_properties(${name} PROPERTIES LABELS sim TIMEOUT 600)
  endfunction()
  keeper_sim_test(keeper_sim_test --seeds 100 --jobs 4)
  # Seeds beyond the first 100 that once found a fault.
  foreach(seed 232 605 683 697 1212 1611 4369)
    keeper_sim_test(keeper_sim_seed_${seed}_test --seed ${seed})
  endforeach()
  keeper_sim_test(keeper_sim_wide_test --wide --seeds 24 --jobs 4)
  keeper_sim_test(keeper_sim_replays_test --seeds 5 --twice)
  keeper_sim_test(keeper_sim_finds_planted_bugs_test --plant all)
endif()
