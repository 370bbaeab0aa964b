# What `cmake --install` installs. The components `server` and `keeper` are the two Debian or RPM packages.

set(engram_share share/engram)
# etcd's names stay out of bin/, where they would hide an installed etcd.
set(engram_compat lib/engram/compat)

# The units in deploy/ name /usr/local; the installed ones name the prefix.
function(engram_install_unit unit component)
  get_filename_component(name ${unit} NAME)
  install(CODE "
    get_filename_component(prefix \"\${CMAKE_INSTALL_PREFIX}\" ABSOLUTE)
    file(READ \"${PROJECT_SOURCE_DIR}/${unit}\" text)
    string(REPLACE /usr/local/ \"\${prefix}/\" text \"\${text}\")
    file(WRITE \"\$ENV{DESTDIR}\${prefix}/lib/systemd/system/${name}\" \"\${text}\")
    file(CHMOD \"\$ENV{DESTDIR}\${prefix}/lib/systemd/system/${name}\" PERMISSIONS OWNER_READ OWNER_WRITE GROUP_READ WORLD_READ)"
    COMPONENT ${component})
endfunction()

# A program with its man page and shell completion, both generated from its --help.
function(engram_install_program program component)
  install(TARGETS ${program} RUNTIME DESTINATION bin COMPONENT ${component})
  set(runnable $<TARGET_FILE:${program}>)
  if(CMAKE_CROSSCOMPILING)
    # An emulator would take minutes for the help of every command.
    set(runnable ${CMAKE_BINARY_DIR}/../release/bin/${program})
  endif()
  install(CODE "
    execute_process(COMMAND python3 -B \"${PROJECT_SOURCE_DIR}/packaging/manual.py\" \"${runnable}\" ${PROJECT_VERSION}
                            \"\$ENV{DESTDIR}\${CMAKE_INSTALL_PREFIX}/share\" COMMAND_ERROR_IS_FATAL ANY)"
    COMPONENT ${component})
endfunction()

function(engram_install_compat_link program name)
  install(CODE "
    file(MAKE_DIRECTORY \"\$ENV{DESTDIR}\${CMAKE_INSTALL_PREFIX}/${engram_compat}\")
    file(CREATE_LINK ../../../bin/${program} \"\$ENV{DESTDIR}\${CMAKE_INSTALL_PREFIX}/${engram_compat}/${name}\" SYMBOLIC)"
    COMPONENT server)
endfunction()

engram_install_program(engram server)
engram_install_program(engramctl server)
engram_install_program(engramutl server)
engram_install_compat_link(engram etcd)
engram_install_compat_link(engramctl etcdctl)
engram_install_compat_link(engramutl etcdutl)
engram_install_unit(deploy/systemd/engram.service server)
# docs/ and deploy/ stay side by side, so that the links between them work. The chart is a package of its own.
install(FILES CHANGELOG.md DESTINATION ${engram_share} COMPONENT server)
install(DIRECTORY docs deploy DESTINATION ${engram_share} COMPONENT server REGEX "/(docs/keeper|deploy/keeper|deploy/chart)$" EXCLUDE)

engram_install_program(engram-keeper keeper)
engram_install_unit(deploy/keeper/engram-keeper.service keeper)
install(DIRECTORY docs/keeper DESTINATION ${engram_share}/docs COMPONENT keeper)
install(DIRECTORY deploy/keeper DESTINATION ${engram_share}/deploy COMPONENT keeper)
